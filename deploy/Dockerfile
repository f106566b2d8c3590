# The image that `cargo xtask image` writes without an engine, for where there is one. In the checkout's root:
#   docker build --file deploy/Dockerfile --tag chronik .
FROM rust:1-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo build --release --locked --features ring && mkdir /root-fs /data \
    && strip -o /root-fs/chronik target/release/chronik \
    && ldd /root-fs/chronik | grep --only-matching '/[^ ]*' | xargs cp --parents --target-directory /root-fs

FROM scratch
COPY --from=build /root-fs /
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build --chown=65532:65532 /data /var/lib/chronik
USER 65532:65532
WORKDIR /var/lib/chronik
ENV KAFKA_LOG_DIRS=/var/lib/chronik PATH=/bin:/usr/bin:/usr/sbin
VOLUME /var/lib/chronik
EXPOSE 9092 9093 9404
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s CMD ["/chronik", "health"]
ENTRYPOINT ["/chronik"]
CMD ["start"]
