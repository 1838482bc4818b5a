# syntax=docker/dockerfile:1
# Each input is read first in a stage of its own, so that no other change empties its cache.
ARG VERSION=none
FROM base AS common

FROM common AS mounted
RUN --mount=type=cache,target=/var/cache/,sharing=private \
    --mount=type=bind,source=main,target=main \
    cp main /out/mounted

FROM common AS written
RUN --mount=target=.,rw cp main /out/written && touch stray

FROM common AS copied
COPY --link --chown=app --chmod=640 main /out/first
RUN mv /out/first /out/copied

FROM common AS staged
RUN --network=default --mount=from=copied,src=/out,dst=in cat in/copied >/out/staged

FROM common AS versioned
ARG VERSION LINES TARGETPLATFORM
ENV VERSION="${UNSET-v} ${VERSION#x}" TEXT='$a "b" \' LINES=$LINES

FROM versioned
COPY --from=mounted /out /out
COPY --from=written /out /out
COPY --from=copied /out /out
COPY --from=staged /out /out
COPY . .
COPY .npmrc* ./
RUN --mount=target=. --mount=type=cache,target=/a,sharing=locked --mount=type=cache,target=/tmp,sharing=locked true
RUN --mount=type=cache,target=/a,sharing=locked true
COPY <<plain <<-'quoted' /out/
"$VERSION"
plain
	$VERSION
	quoted
VOLUME /data
RUN <<END
mkdir /data /inherited
# A comment.
echo "$TRIGGERED" | tee /data/seed >/inherited/seed
chown app /data
END
USER app
WORKDIR /link
WORKDIR "../my work"
RUN <<END
#!/bin/sh
pwd >/out/script
END
RUN cat <<END >/out/input
$VERSION
END
HEALTHCHECK --start-interval=1s CMD true
