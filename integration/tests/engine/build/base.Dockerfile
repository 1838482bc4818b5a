FROM web:1
COPY <<END /etc/passwd
root:x:0:0::/:/bin/sh
app:x:1000:1001::/:/bin/sh
END
RUN mkdir -p /tmp /out && chmod 1777 /tmp /out && ln -s tmp /link
VOLUME /inherited
WORKDIR /src
ONBUILD ENV TRIGGERED=yes
