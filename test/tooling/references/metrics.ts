/** Renders docs/metrics.md from the registries of a node, a gateway and a continuous backup. */
import assert from 'node:assert/strict';
import type { MetricDescriptor } from '../../../src/api/metrics/histogram.ts';
import { describeFileMetric, watchedFileFlags } from '../../../src/api/watched-file.ts';
import { createBackupMetrics } from '../../../src/cli/backup/backup-metrics.ts';
import { gatewaySettings } from '../../../src/config/gateway-flags.ts';
import { nodeSettings } from '../../../src/config/node-flags.ts';
import type { Settings } from '../../../src/config/settings.ts';
import { latencyBucketsSeconds } from '../../../src/platform/latency-histogram.ts';
import { formatCode, formatFlagList, formatHelp, formatNotice, joinParagraphs, renderTable } from './markdown.ts';
import { listRegisteredMetrics, type ServerInventory } from './server-inventory.ts';

/** A metric belongs to the first section whose pattern matches its name, without the prefix `quorate_`. */
const sections: readonly { readonly title: string; readonly pattern: RegExp; readonly note?: string }[] = [
  { title: 'Requests', pattern: /^(http|rpc|connections|limits|lookup|event_loop)/ },
  { title: 'Ingestion', pattern: /^(otlp|admitted|exports|blocks)_/ },
  {
    title: 'Replication',
    pattern:
      /^(ready|stalled|broken_links|term|is_leader|commit|applied|member|last_hand_over|uncopied|recovering|clock)/,
  },
  { title: 'Disk and log', pattern: /^(disk|log|scrub|purge|background_job|retention)_/ },
  { title: 'Packs', pattern: /^(pack|scanned_spans|run_index|edge_table)/ },
  { title: 'Archive', pattern: /^archive_/ },
  {
    title: 'Tenants and clients',
    pattern: /^(tenant|client)_/,
    note: 'The tenant counters require [tenants](tenants.md), and the client counters require `--auth`. Each server counts only the requests that it received itself. A read that selects several tenants counts once for each. Rejected spans and log records are not counted if the whole export is rejected. Rate limits apply to the received bytes.',
  },
  {
    title: 'Security',
    pattern: /^(tls|audit|policy|redactions)_/,
    note: 'The metrics of TLS, redaction and the `--audit` file are reported only if that feature is configured. A node whose flags weaken the authentication required by the [safety policy](safety-policy.md) reports only `quorate_policy_conflict`.',
  },
  { title: 'Alert rules', pattern: /^alert_/, note: 'These metrics require [`--alert-rules`](alerts.md).' },
  {
    title: 'Changes and events',
    pattern: /^(changes|events)/,
    note: 'The metrics of [changes](alerts.md#change-detection) require `--watch-changes` or `--change-webhook`, and the lag of [events](events.md) requires `--nats`.',
  },
  {
    title: 'Service graph',
    pattern: /^(traces|service_graph)_/,
    note: 'These metrics require `--service-graph`, and are meant for [Grafana](grafana.md).',
  },
  {
    title: 'Gateways',
    pattern: /^gateway_/,
    note: 'The metrics of cells and trace routing require [`--cells`](cells.md).',
  },
  {
    title: 'Continuous backup',
    pattern: /^backup_/,
    note: '[`quorate backup --every`](backup.md) serves these metrics at its `--metrics` address.',
  },
];

/** These depend on the operating system and the version of Node.js, so a list of them would not be reproducible. */
const isRuntimeMetric = ({ name }: MetricDescriptor): boolean => /^(process|nodejs)_/.test(name);

/** The metrics that open the page, each with the sign of a problem. */
const keyMetrics: Readonly<Record<string, string>> = {
  quorate_ready: 'A value of 0: the node cannot serve exports and lookups.',
  quorate_term: 'Frequent increases: the leader keeps changing.',
  quorate_otlp_requests_total: 'A `code` other than `ok`: exports fail, wholly or in part.',
  quorate_otlp_spans_rejected_total: 'Any increase: spans are lost, because exporters do not send them again.',
  quorate_commit_duration_seconds: 'A rising p99: exporters wait longer for acknowledgements.',
  quorate_log_sync_duration_seconds: 'A rising p99: the disk is slow.',
  quorate_member_lag_seconds: 'A growing value: a member is down or cannot keep up.',
  quorate_disk_free_bytes: 'A value near `quorate_disk_low_mark_bytes`: the node will soon reject exports.',
  quorate_archive_lag_seconds: 'A growing value: spans are not archived, so they cannot expire.',
  quorate_backup_last_copy_timestamp_seconds: 'An old time: a restore would lack the spans since then.',
};

const fileMetricNames = new Set(watchedFileFlags.map((flag) => describeFileMetric(flag).name));

/** Describes the gauges of all reloaded files as one family. */
function renderFileMetrics(): string {
  const listFlags = (settings: Settings): string => formatFlagList(watchedFileFlags.filter((flag) => flag in settings));
  return `## Reloaded files

Each of the flags below names a file that is reloaded automatically, and has a gauge \`quorate_FLAG_file_refused\`, such as \`${describeFileMetric('alert-rules').name}\` for \`--alert-rules\`. It is 1 while the file is invalid or unreadable. The last valid version stays in effect, and the cause is logged. A gauge is reported only if its flag is set.

${renderTable(
  ['Source', 'Flags'],
  [
    ['node', listFlags(nodeSettings)],
    ['gateway', listFlags(gatewaySettings)],
  ],
)}`;
}

export function renderMetricsPage({ nodeMetrics, gatewayMetrics }: ServerInventory): string {
  const metricsBySource = {
    node: nodeMetrics,
    gateway: gatewayMetrics,
    backup: listRegisteredMetrics(createBackupMetrics().registry),
  };
  const metrics = Object.values(metricsBySource)
    .flat()
    .filter((metric) => !isRuntimeMetric(metric) && !fileMetricNames.has(metric.name))
    .filter((metric, index, all) => all.findIndex(({ name }) => name === metric.name) === index)
    .toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const metricsByTitle = Map.groupBy(metrics, ({ name }) => {
    const section = sections.find(({ pattern }) => pattern.test(name.replace(/^quorate_/, '')));
    assert(section !== undefined, `${name} has no section: add it to a pattern in ${import.meta.filename}`);
    return section.title;
  });
  const toRow = ({ name, type, labelNames = [], help }: MetricDescriptor): string[] => [
    formatCode(name),
    type,
    labelNames.map(formatCode).join(', '),
    Object.entries(metricsBySource)
      .flatMap(([source, list]) => (list.some((metric) => metric.name === name) ? source : []))
      .join(', '),
    formatHelp(help),
  ];
  const paragraphs = sections.flatMap(({ title, note = '' }) => [
    `## ${title}`,
    note,
    renderTable(['Metric', 'Type', 'Labels', 'Source', 'Description'], metricsByTitle.get(title)?.map(toRow) ?? []),
  ]);
  const keyRows = Object.entries(keyMetrics).map(([name, sign]) => {
    assert(
      metrics.some((metric) => metric.name === name),
      `${name} is not a metric`,
    );
    return [formatCode(name), sign];
  });
  return `${formatNotice('the metrics that src/ registers')}

# Metrics

Nodes and gateways serve Prometheus metrics on their HTTP port:

\`\`\`sh
curl http://localhost:4318/metrics
\`\`\`

With \`--auth\`, the request needs a token with the \`metrics\` role. To set up scraping, alerts and a dashboard, see [Monitor a cluster](operations.md).

## Ten metrics to watch

${renderTable(['Metric', 'Sign of a problem'], keyRows)}

## Conventions

Besides the metrics below, nodes and gateways report the standard \`process_*\` and \`nodejs_*\` metrics of the Prometheus client, which cover CPU time, memory, file descriptors and garbage collection. An *export* is an OTLP request that sends spans or log records. A metric with labels may have no series until its first event. The histograms below have buckets from ${latencyBucketsSeconds[0]} to ${latencyBucketsSeconds.at(-1)} seconds.

${joinParagraphs([...paragraphs, renderFileMetrics()])}
`;
}
