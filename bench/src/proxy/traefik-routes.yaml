http:
  routers:
    site: {rule: "Host(`localhost`)", service: site, tls: {}}
  services:
    site: {loadBalancer: {servers: [{url: "http://127.0.0.1:8080"}]}}
tls:
  certificates: [{certFile: chain.pem, keyFile: chain.pem.key}]
