# A Collector that decodes OTLP and drops it: the baseline for CPU time per export.
receivers: { otlp: { protocols: { http: { endpoint: '127.0.0.1:${env:PORT}' } } } }
processors: { batch: {} }
exporters: { nop: {} }
service:
  telemetry: { metrics: { level: none } }
  pipelines: { traces: { receivers: [otlp], processors: [batch], exporters: [nop] } }
