# dockerode, the library of CapRover and Dokploy.
source "$(dirname "$0")/prelude.sh"
need node npm
install_once npm install --prefix . --ignore-scripts --omit optional --no-audit --no-fund dockerode@5.0.1 docker-modem@5.0.7
NODE_PATH=$TOOLS/node_modules node "$HERE/dockerode.js"
eventually prints 'from an image' page 8080
