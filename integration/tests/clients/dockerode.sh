# dockerode, the library of CapRover and Dokploy.
source "$(dirname "$0")/prelude.sh"
need node npm
unpacked dockerode
NODE_PATH=$TOOLS/node_modules node "$HERE/dockerode.js"
eventually prints 'from an image' page 8080
