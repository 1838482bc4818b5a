# Two sites behind the built-in proxy. Point blog.DOMAIN and docs.DOMAIN at any nodes, or at a floating address:
#
#     netctl proxy create --acme letsencrypt
#     DOMAIN=example.com netctl stack deploy sites

services:
  blog:
    image: nginx:stable
    deploy:
      replicas: 2
      labels:
        netd.http: blog.${DOMAIN:?}=80

  docs:
    image: nginx:stable
    deploy:
      replicas: 2
      labels:
        netd.http: docs.${DOMAIN:?}=80

  # The sites do not use it. It gives the tutorial a volume to move and to back up.
  db:
    image: redis:7
    command: redis-server --appendonly yes
    volumes:
      - data:/data

volumes:
  data:
