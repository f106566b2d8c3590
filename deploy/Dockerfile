# The image that `cargo xtask image` writes without an engine, for where there is one. In the checkout's root:
#   docker build --file deploy/Dockerfile --tag chronik .
FROM rust:1-alpine AS build
RUN apk add --no-cache ca-certificates musl-dev
WORKDIR /src
COPY . .
RUN cargo build --profile dist --locked --package chronik --bin chronik && mkdir --parents /root-fs/var/lib/chronik \
    && strip -o /root-fs/chronik target/dist/chronik

FROM scratch
COPY --from=build /root-fs/chronik /chronik
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build --chown=65532:65532 /root-fs/var/lib/chronik /var/lib/chronik
USER 65532:65532
WORKDIR /var/lib/chronik
ENV KAFKA_LOG_DIRS=/var/lib/chronik PATH=/bin:/usr/bin:/usr/sbin
VOLUME /var/lib/chronik
EXPOSE 9092 9093 9404
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s CMD ["/chronik", "health"]
ENTRYPOINT ["/chronik"]
CMD ["start"]
