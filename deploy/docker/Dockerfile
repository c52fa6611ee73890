# syntax=docker/dockerfile:1.7
# Image with divco, for the manifests in deploy/kubernetes. From the root of the repository:
#
#   docker build -f deploy/docker/Dockerfile --build-arg COMMIT=$(git rev-parse HEAD) -t divco-cluster:0.3.1 .
#   docker build -f deploy/docker/Dockerfile --build-arg COMMIT=$(git rev-parse HEAD) --build-arg TORCH_BACKEND=cuda -t divco-cluster-cuda:0.3.1 .
#
# It has the precompiled program of the release archive, .NET and libtorch, which includes CUDA's libraries. The node provides the GPU driver.
ARG SDK=mcr.microsoft.com/dotnet/sdk:10.0.401-noble
ARG RUNTIME=mcr.microsoft.com/dotnet/runtime-deps:10.0.12-noble

FROM ${SDK} AS build
ARG TORCH_BACKEND=cpu
WORKDIR /source
COPY global.json .editorconfig CHANGELOG.md Directory.Build.props Directory.Build.targets Directory.Packages.props ./
COPY .build .build
COPY protos protos
COPY deploy/release deploy/release
COPY src src
# The build has no .git. With the commit, 'divco devices' can distinguish two builds of one version.
ARG COMMIT
# libtorch has its own layer, because it is most of the image and rarely changes.
RUN SourceRevisionId=${COMMIT:?pass the commit with --build-arg COMMIT=...} deploy/release/pack --folder /layers/app --torch ${TORCH_BACKEND} \
    && mkdir -p /layers/app/libtorch && mv /layers/app/libtorch /layers/libtorch

FROM ${RUNTIME}
RUN apt-get update && apt-get install -y --no-install-recommends dataset-fashion-mnist && rm -rf /var/lib/apt/lists/*
COPY --from=build /layers/libtorch /app/libtorch
COPY --from=build /layers/app /app/
# Show a container only the GPUs that it requests.
ENV NVIDIA_VISIBLE_DEVICES=void NVIDIA_DRIVER_CAPABILITIES=compute,utility PATH=/app:${PATH}
# The servers have their own ports. They would warn that they ignore the one of the base image.
ENV ASPNETCORE_HTTP_PORTS=
WORKDIR /
USER 1654:1654
EXPOSE 7400 7401 7402 7403 7404
ENTRYPOINT ["/app/divco", "serve", "--no-restart"]
