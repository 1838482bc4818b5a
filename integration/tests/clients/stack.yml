version: "3.8"
services:
  front:
    image: web:1
    stop_signal: SIGKILL
    ports: ["8090:8080"]
    deploy:
      replicas: 2
  back:
    image: web:1
    stop_signal: SIGKILL
    volumes: ["data:/data"]
    configs:
      - source: page
        target: /www/index.html
volumes:
  data:
configs:
  page:
    file: stack.yml
