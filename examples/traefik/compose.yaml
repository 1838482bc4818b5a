# Two sites behind a Traefik of your own, which gets their certificates. Point blog.DOMAIN and docs.DOMAIN at any nodes:
#
#     DOMAIN=example.com netctl stack deploy sites

services:
  # One replica, since Traefik cannot share certificates. Their volume moves with it, and is in the backups.
  proxy:
    image: traefik:v3
    command: [traefik]
    environment:
      TRAEFIK_PROVIDERS_SWARM_ENDPOINT: unix:///run/netd-api/docker.sock
      TRAEFIK_PROVIDERS_SWARM_EXPOSEDBYDEFAULT: "false"
      TRAEFIK_PROVIDERS_SWARM_NETWORK: ${COMPOSE_PROJECT_NAME}_default
      TRAEFIK_PROVIDERS_SWARM_REFRESHSECONDS: 2
      TRAEFIK_ENTRYPOINTS_HTTP_ADDRESS: ":80"
      TRAEFIK_ENTRYPOINTS_HTTP_HTTP_REDIRECTIONS_ENTRYPOINT_TO: https
      TRAEFIK_ENTRYPOINTS_HTTPS_ADDRESS: ":443"
      TRAEFIK_ENTRYPOINTS_HTTPS_HTTP_TLS_CERTRESOLVER: acme
      TRAEFIK_CERTIFICATESRESOLVERS_ACME_ACME_HTTPCHALLENGE_ENTRYPOINT: http
      TRAEFIK_CERTIFICATESRESOLVERS_ACME_ACME_STORAGE: /certificates/acme.json
    ports: ["80:80", "443:443"]
    volumes:
      - certificates:/certificates
    deploy:
      labels:
        # A socket that shows names, labels and addresses, and changes nothing. It works on workers, too.
        netd.api: discover

  blog:
    image: nginx:stable
    deploy:
      labels:
        traefik.enable: "true"
        traefik.http.routers.blog.rule: Host(`blog.${DOMAIN:?}`)
        traefik.http.services.blog.loadbalancer.server.port: 80
        traefik.swarm.lbswarm: "true"

  docs:
    image: nginx:stable
    deploy:
      labels:
        traefik.enable: "true"
        traefik.http.routers.docs.rule: Host(`docs.${DOMAIN:?}`)
        traefik.http.services.docs.loadbalancer.server.port: 80
        traefik.swarm.lbswarm: "true"

volumes:
  certificates:
