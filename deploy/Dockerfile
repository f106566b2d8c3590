# The images that `cargo xtask image` writes without an engine, for where there is one. In the checkout's root:
#   docker build --file deploy/Dockerfile --tag chronik .
#   docker build --file deploy/Dockerfile --tag chronik-compat --target compat .
FROM rust:1-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo build --release --locked --features ring && mkdir -p /root-fs/etc/ssl/certs /data \
    && strip -o /root-fs/chronik target/release/chronik \
    && ldd /root-fs/chronik | grep -o '/[^ ]*' | xargs cp --parents --target-directory /root-fs \
    && cp /etc/ssl/certs/ca-certificates.crt /root-fs/etc/ssl/certs/
# A new volume gets the owner and the mode of the directory that it is mounted on.
RUN cd /root-fs && mkdir -m 1777 tmp && mkdir -p var/lib/kafka/data bitnami/kafka/data \
    && chown -R 1000:0 var/lib/kafka && chown -R 1001:0 bitnami && chmod -R 775 var/lib/kafka bitnami

FROM build AS build-compat
RUN apt-get update && apt-get install --yes busybox-static && bash deploy/compat-image/install /root-fs /bin/busybox

FROM scratch AS compat
COPY --from=build-compat /root-fs /
COPY --from=build --chown=65532:65532 /data /var/lib/chronik
WORKDIR /
ENV CHRONIK_IMAGE=compat KAFKA_HOME=/opt/kafka PATH=/bin:/usr/local/bin:/opt/kafka/bin
VOLUME /var/lib/kafka/data
EXPOSE 9092
STOPSIGNAL SIGTERM
CMD ["/etc/kafka/docker/run"]

FROM scratch
COPY --from=build /root-fs /
COPY --from=build --chown=65532:65532 /data /var/lib/chronik
USER 65532:65532
WORKDIR /var/lib/chronik
ENV CHRONIK_IMAGE=plain PATH=/bin:/usr/bin:/usr/sbin
VOLUME /var/lib/chronik
EXPOSE 9092 9093 9404
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s CMD ["/chronik", "health"]
ENTRYPOINT ["/chronik"]
CMD ["start"]
