# syntax=docker/dockerfile:1.7
# Image with divco, for the manifests in deploy/kubernetes. From the root of the repository:
#
#   docker build -f deploy/docker/Dockerfile --build-arg COMMIT=$(git rev-parse HEAD) --build-arg TORCH_BACKEND=cpu -t divco-cluster:0.3.1 .
#   docker build -f deploy/docker/Dockerfile --build-arg COMMIT=$(git rev-parse HEAD) --build-arg TORCH_BACKEND=cuda-conda -t divco-cluster-cuda:0.3.1 .
#
# It has the precompiled program of the release archive, .NET and libtorch, which includes CUDA's libraries. The node provides the GPU driver.
# TORCH_BACKEND says where libtorch comes from: cpu and cuda from NuGet, cuda-pip from PyPI, and cuda-conda from conda-forge.
# NuGet's package for CUDA lacks libtorch_nvshmem.so in TorchSharp 0.107, so cuda may fail the last check of this file.
# It has no Python, because the built-in tasks need none. For your own loops, derive an image with add-packages: see docs/kubernetes.md.
# Always pass TORCH_BACKEND: Buildah 1.28 ignores the default when it chooses the stages.
ARG TORCH_BACKEND=cpu
ARG SDK=mcr.microsoft.com/dotnet/sdk:11.0.100-resolute
ARG RUNTIME=mcr.microsoft.com/dotnet/runtime-deps:11.0.0-resolute
ARG MICROMAMBA=docker.io/mambaorg/micromamba:2.3.2

FROM ${SDK} AS build
ARG TORCH_BACKEND
WORKDIR /source
COPY global.json .editorconfig CHANGELOG.md Directory.Build.props Directory.Build.targets Directory.Packages.props ./
COPY .build .build
COPY protos protos
COPY deploy/release deploy/release
COPY src src
# The build has no .git. With the commit, 'divco devices' can distinguish two builds of one version.
ARG COMMIT
# With quick, the image builds several times faster, and its servers start more slowly.
ARG DIVCO_PRECOMPILE=all
# libtorch has its own layer, because it is most of the image and rarely changes.
RUN case ${TORCH_BACKEND} in cuda-*) TORCH_BACKEND=none ;; esac \
    && SourceRevisionId=${COMMIT:?pass the commit with --build-arg COMMIT=...} deploy/release/pack --folder /layers/app --torch ${TORCH_BACKEND} \
    && mkdir -p /layers/app/libtorch && mv /layers/app/libtorch /layers/libtorch

FROM ${RUNTIME} AS base
RUN apt-get update && apt-get install -y --no-install-recommends dataset-fashion-mnist && rm -rf /var/lib/apt/lists/*

FROM base AS cpu
COPY --from=build /layers/libtorch /app/libtorch

FROM cpu AS cuda

FROM base AS cuda-pip
ENV DIVCO_LIBTORCH=/opt/torch
RUN apt-get update && apt-get install -y --no-install-recommends python3-pip \
    && pip install --no-cache-dir --target ${DIVCO_LIBTORCH} torch==2.10.0 \
    && apt-get purge -y --auto-remove python3-pip && rm -rf /var/lib/apt/lists/*

FROM ${MICROMAMBA} AS micromamba

FROM base AS cuda-conda
ENV DIVCO_LIBTORCH=/opt/torch
COPY --from=micromamba /bin/micromamba /usr/local/bin/
# Without a driver, conda refuses all builds for CUDA, unless it's given a version.
RUN CONDA_OVERRIDE_CUDA=12.9 micromamba create --quiet --yes --root-prefix /tmp/conda --prefix ${DIVCO_LIBTORCH} \
    --override-channels --channel conda-forge 'libtorch=2.10=cuda129_mkl_*' && rm -rf /tmp/conda

FROM ${TORCH_BACKEND}
ARG TORCH_BACKEND
COPY --from=build /layers/app /app/
COPY deploy/docker/add-packages /usr/local/bin/
# Show a container only the GPUs that it requests.
ENV NVIDIA_VISIBLE_DEVICES=void NVIDIA_DRIVER_CAPABILITIES=compute,utility PATH=/app:/opt/python/bin:${PATH}
# GKE mounts the driver here, and leaves it to the image to name this folder.
ENV LD_LIBRARY_PATH=/usr/local/nvidia/lib64
# The servers have their own ports. They would warn that they ignore the one of the base image.
ENV ASPNETCORE_HTTP_PORTS=
WORKDIR /
USER 1654:1654
# Load libtorch once, so that a missing library fails the build and not the pod. This needs no driver.
RUN report=$(divco devices --here -o json); echo "${report}" \
    && echo "${report}" | grep -q '"is_complete":true' \
    && if [ ${TORCH_BACKEND} != cpu ]; then echo "${report}" | grep -q '"cuda":"[0-9.]*","is_complete"'; fi
EXPOSE 7400 7401 7402 7403 7404
ENTRYPOINT ["/app/divco", "serve", "--no-restart"]
