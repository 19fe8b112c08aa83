# One image for all servers: see docs/operating/services.md. Build it in a checkout that has the
# wheel in dist/. BASE needs the Python that has built the wheel, its module venv, and libstdc++.
ARG BASE=python:3.11-slim
FROM $BASE
COPY constraints.txt dist/*.whl /tmp/
RUN python3 -m venv /opt/dynamo && /opt/dynamo/bin/pip install --no-cache-dir \
    --constraint /tmp/constraints.txt /tmp/*.whl prometheus-client
RUN useradd --system --create-home dynamo && install --directory --owner dynamo /var/lib/dynamo
USER dynamo
ENV PATH=/opt/dynamo/bin:$PATH
ENV DYNAMO_CONFIG=/etc/dynamo/cluster.ini
CMD ["dynamo", "serve", "n1"]
