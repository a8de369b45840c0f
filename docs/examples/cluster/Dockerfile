# An image for every node of a Ray cluster, KubeRay's pods among them. From the top of the repository:
#   docker build --file docs/examples/cluster/Dockerfile --tag registry.example.org/distopt .
#   docker build --file docs/examples/cluster/Dockerfile --build-arg EXTRAS=cluster,cuda13 ...   for NVIDIA GPUs
FROM python:3.14.8-slim-trixie

# KubeRay asks with wget whether a pod is healthy; Debian keeps only the newest version of it
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install --yes --no-install-recommends wget \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --create-home --uid 1000 ray

WORKDIR /opt/distopt
COPY pyproject.toml constraints.txt README.md LICENSE ./
COPY conf conf
COPY distopt distopt
ARG EXTRAS=cluster
RUN pip install --no-cache-dir --constraint constraints.txt ".[$EXTRAS]"

# GKE mounts NVIDIA's driver here
ENV LD_LIBRARY_PATH=/usr/local/nvidia/lib64

USER 1000
WORKDIR /home/ray
# Without these three, `ray start` queries cloud metadata addresses and reports usage statistics
ENV RAY_USAGE_STATS_ENABLED=0 RAY_USAGE_STATS_REPORT_URL=""
RUN echo '{}' > ray_bootstrap_config.yaml
CMD ["distopt", "doctor"]
