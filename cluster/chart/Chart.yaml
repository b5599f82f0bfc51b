apiVersion: v2
name: quorate
description: A consistent trace store for OpenTelemetry, replicated with Raft
type: application
# packaging/chart.sh writes the version of package.json here.
version: 0.0.0
