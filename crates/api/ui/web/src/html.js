// Templates. Preact inserts every value as text, so names, labels and logs never become markup.

import htm from "../vendor/htm.js";
import { h } from "../vendor/preact.js";

export const html = htm.bind(h);
export { useEffect, useLayoutEffect, useMemo, useRef, useState } from "../vendor/hooks.js";
