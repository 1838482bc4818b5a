# docs/applications/build.md: an image is built by a deploy and by the docker command line.
source "$(dirname "$0")/../prelude.sh"

need buildah
stand_in nginx:stable 'CMD ["sh", "-c", "trap exit TERM; httpd -f -h /usr/share/nginx/html & wait"]'
mkdir -p site
sed -n '/```dockerfile/,/```$/ { /```/d; s/^ *//p }' "$DOCS/applications/build.md" >site/Dockerfile
follow applications/build.md
awaiting curl Welcome
awaiting curl 'Welcome back'
finish
