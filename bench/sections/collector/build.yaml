# The smallest Collector that the bench needs. Build it with:
#   go install go.opentelemetry.io/collector/cmd/builder@v0.164.0 && builder --config build.yaml
dist:
  name: otelcol
  output_path: ./collector-build
  version: 0.164.0
receivers:
  - gomod: go.opentelemetry.io/collector/receiver/otlpreceiver v0.164.0
processors:
  - gomod: go.opentelemetry.io/collector/processor/batchprocessor v0.164.0
exporters:
  - gomod: go.opentelemetry.io/collector/exporter/nopexporter v0.164.0
providers:
  - gomod: go.opentelemetry.io/collector/confmap/provider/envprovider v1.70.0
  - gomod: go.opentelemetry.io/collector/confmap/provider/fileprovider v1.70.0
