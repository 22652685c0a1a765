# From the repository's root: docker build -f deploy/Dockerfile -t headwater .
FROM rust:1.100-bookworm AS build
# hadolint ignore=DL3008
RUN apt-get update && apt-get install -y --no-install-recommends cmake nasm && rm -rf /var/lib/apt/lists/*
WORKDIR /source
COPY . .
# For `headwater --version`, since the context has no .git.
ARG SOURCE_COMMIT=""
RUN cargo build --release --locked --package headwater && deploy/image-files target/release/headwater /image

# With --target ffmpeg: Debian with its ffmpeg, for the sources and encoders that need it.
FROM debian:bookworm-slim AS ffmpeg
# hadolint ignore=DL3008
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates ffmpeg && rm -rf /var/lib/apt/lists/*
COPY --from=build /image/headwater /usr/bin/headwater
COPY --from=build --chown=65532:65532 /image/data /data
USER 65532:65532
ENV HEADWATER_DATA=/data HEADWATER_WEBRTC__WORKERS=1
WORKDIR /data
VOLUME /data
EXPOSE 8080 1935 8890/udp 8189 8189/udp 4443/udp
HEALTHCHECK CMD ["headwater", "streams"]
ENTRYPOINT ["/usr/bin/headwater"]
CMD ["serve"]

# The default: only the program and its libraries.
FROM scratch
COPY --from=build /image/system /
COPY --from=build /image/headwater /usr/bin/headwater
COPY --from=build --chown=65532:65532 /image/data /data
USER 65532:65532
ENV PATH=/usr/bin HEADWATER_DATA=/data HEADWATER_WEBRTC__WORKERS=1
WORKDIR /data
VOLUME /data
EXPOSE 8080 1935 8890/udp 8189 8189/udp 4443/udp
HEALTHCHECK CMD ["headwater", "streams"]
ENTRYPOINT ["/usr/bin/headwater"]
CMD ["serve"]
