/**
 * Renders the files that are generated from tables in the code. `make docs` writes them, and a test fails if they are
 * stale.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { buildOpenApiDocument } from '../../src/api/v1/openapi.ts';
import { connectionSettings } from '../../src/config/client-flags.ts';
import { gatewaySettings } from '../../src/config/gateway-flags.ts';
import { credentialSettings } from '../../src/config/node-credentials.ts';
import { flagGroups, startSettings } from '../../src/config/node-flags.ts';
import type { Settings } from '../../src/config/settings.ts';
import { limits, documentedLimits } from '../../src/common/limits.ts';
import { renderChartSchema } from './chart-schema.ts';
import { renderCommandsPage } from './references/commands.ts';
import { renderGapsPage } from './references/gaps.ts';
import { formatCode, formatFlagList, formatNotice, renderSettingsTable, renderTable } from './references/markdown.ts';
import { renderMetricsPage } from './references/metrics.ts';
import { inspectServers } from './references/server-inventory.ts';
import { renderToolsPage } from './references/tools.ts';

const root = join(import.meta.dirname, '../..');

/** Returns the content of every generated file, with its path relative to the repository root. */
export async function renderGeneratedPages(): Promise<{ readonly path: string; readonly text: string }[]> {
  const inventory = await inspectServers();
  return [
    { path: 'cluster/chart/values.schema.json', text: renderChartSchema() },
    { path: 'cluster/k8s/monitoring/alerts.yaml', text: renderPrometheusRule() },
    { path: 'docs/configuration.md', text: renderConfigurationPage() },
    { path: 'docs/commands.md', text: renderCommandsPage() },
    { path: 'docs/gaps.md', text: renderGapsPage() },
    { path: 'docs/metrics.md', text: renderMetricsPage(inventory) },
    { path: 'docs/tools.md', text: renderToolsPage(inventory.tools) },
    { path: 'docs/limits.md', text: renderLimitsPage() },
    { path: 'docs/openapi.json', text: `${JSON.stringify(buildOpenApiDocument(), null, 2)}\n` },
  ];
}

/** Wraps the alerts in a PrometheusRule for the Prometheus operator. */
function renderPrometheusRule(): string {
  const alerts = readFileSync(join(root, 'cluster/prometheus/alerts.yaml'), 'utf8');
  const groups = alerts.slice(alerts.indexOf('\ngroups:') + 1).trimEnd();
  return `# Generated from cluster/prometheus/alerts.yaml by \`make docs\`. Edit the source, not this file.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: quorate
  labels: { app.kubernetes.io/name: quorate }
spec:
${groups.replaceAll(/^(?=.)/gm, '  ')}
`;
}

function renderConfigurationPage(): string {
  const [nodeFlags, commandFlags] = [listSharedFlags(startSettings), listSharedFlags(credentialSettings)];
  const gatewayOnlyFlags = Object.keys(gatewaySettings).filter(
    (name) => ![...nodeFlags, ...commandFlags].includes(name),
  );
  return `${formatNotice('src/config/')}

# Configuration

Every flag can also be set through an environment variable. These two commands are equivalent:

\`\`\`sh
quorate start --config /etc/quorate/n1.json --log-level debug --redact-cards
QUORATE_LOG_LEVEL=debug QUORATE_REDACT_CARDS=true quorate start --config /etc/quorate/n1.json
\`\`\`

- A flag takes precedence over its environment variable.
- A node or gateway does not start with an unknown \`QUORATE_\` variable, which is usually a misspelled setting. It accepts the variables of other commands, those that Kubernetes and Docker set for a service named \`quorate\`, \`QUORATE_IMAGE\`, \`QUORATE_TOKEN\` and \`QUORATE_ARCHIVE_TRACE_WINDOW\`. A node's variable on a gateway is ignored with a warning, and vice versa.
- An empty variable counts as unset. A node does not start if one of its boolean variables is empty: use \`true\` or \`false\`.
- This page covers nodes and gateways. For other flags, see the [command reference](commands.md), or run \`quorate COMMAND --help\`.

## How values are read

A value that was probably meant differently causes a warning that names its flag, variable or line. It is rejected if it would expose or lose data.

| Input | Result |
| --- | --- |
| A text file | It must be UTF-8, with or without a byte order mark. In an environment file, the mark can become part of the first variable's name, which is an error. |
| A duration | Use \`s\`, \`m\` or \`min\`, \`h\`, \`d\` and \`w\`, as in \`7d\` or \`1h30m\`. |
| An age at which data is destroyed: \`--retention\`, \`--archive-keep\`, \`keep\` in \`--archive-rules\`, \`--keep\` of a backup, or a bound of a deletion | You can also use \`mo\` (31 days) and \`y\` (366 days). An \`m\` that could mean months, as in \`6m\` or \`1y6m\`, is rejected: write \`6min\` or \`6mo\`. |
| A list | Separate the items with commas. In the configuration file, you can also use an array. |
| Quotes around a value | They are removed. Quotes within free text (\`--where\` and \`--ticket\`) are kept. |
| A space and \`#\` in a variable | The rest of the line is a comment. If it could be part of the value, Quorate warns. |
| A repeated flag or configuration file key | The values of \`--redact\`, \`--redact-hash\` and \`recover --data\` add up. Repeating \`--where\` or \`--deletions\` is an error, as is an \`--archive-keep\` that omits a rule of an earlier one. Otherwise, the last value is used, with a warning. |
| An attribute key that looks like a list or a regular expression, such as \`password;token\` | It is rejected. To match a key that really contains such characters, use a prefix, such as \`password*\`. |
| A service in \`--archive-keep\` that looks like a list or a pattern | It is rejected if the \`*\` rule is shorter. To confirm an unusual name, end its rule with \`:literal\`, as in \`Main$=400d:literal\`. |
| A name with a space or unusual punctuation | It is matched literally, with a warning. |
| A path with \`~\`, \`$HOME\`, \`*\` or a comma | It is used literally, with a warning. |
| A repeated key in the \`--auth\`, \`--oidc\`, \`--cells\` or \`--prices\` file | The file is rejected if the key determines access or routing. Otherwise, the last value is used, with a warning. |
| A service, or a revoked user or group, that looks like a list or a pattern in the \`--auth\` file | The file is rejected, except that the service \`"*"\` means all services. To confirm an unusual name, write \`[{"literal": "Acme, Inc"}]\`. |

## quorate start

Only this command accepts a configuration file. Flags and environment variables take precedence over it. For example:
\`{"id": "n1", "data": "/var/lib/quorate", "redact-cards": true}\`.

${Object.entries(flagGroups)
  .map(([title, names]) => `### ${title}\n\n${renderSettingsTable(pickSettings(startSettings, names))}`)
  .join('\n\n')}

## quorate gateway

[The gateway](gateway.md) accepts these flags:

${renderSettingsTable(pickSettings(gatewaySettings, gatewayOnlyFlags))}

The gateway also accepts these \`quorate start\` flags: ${formatFlagList(nodeFlags)}.

To connect to the cluster, it uses these [client flags](#other-commands): ${formatFlagList(commandFlags)}.

## Other commands

The [commands](commands.md) that connect to a cluster share these flags:

${renderSettingsTable(connectionSettings)}
`;
}

/** Returns the gateway flags that have the same definition in `table`. */
const listSharedFlags = (table: Settings): string[] =>
  Object.entries(gatewaySettings).flatMap(([name, setting]) => (table[name] === setting ? [name] : []));

const pickSettings = (table: Settings, names: readonly string[]): Settings =>
  Object.fromEntries(
    names.flatMap((name) => {
      const setting = table[name];
      return setting === undefined ? [] : [[name, setting] as const];
    }),
  );

/**
 * Returns the comment on each entry in src/common/limits.ts. A comment applies until the next comment or blank line.
 */
export function readLimitComments(): ReadonlyMap<string, string> {
  const source = readFileSync(join(root, 'src/common/limits.ts'), 'utf8');
  const comments = new Map<string, string>();
  let comment = '';
  const [, table = ''] = /^export const limits = {$(.*?)^}/ms.exec(source) ?? [];
  for (const line of table.split('\n')) {
    comment = /^ {2}\/\*\* (.*) \*\/$/.exec(line)?.[1] ?? comment;
    const name = /^ {2}(\w+): /.exec(line)?.[1];
    if (name === undefined) continue;
    comments.set(name, comment);
    // The next limit must not inherit this comment if its own is missing or spans several lines.
    comment = '';
  }
  return comments;
}

function renderLimitsPage(): string {
  const comments = readLimitComments();
  const rows = documentedLimits.map((name) => [
    formatCode(name),
    formatLimit(name, limits[name]),
    // Publish only the first sentence. The rest of the comment, including rule citations, is for maintainers.
    comments.get(name)?.replace(/(?<=\.) .*/, '') ?? '',
  ]);
  return `${formatNotice('src/common/limits.ts')}

# Limits

The limits on this page are fixed. Limits on the size of requests and spans are [configurable](configuration.md): for example, \`--request-bytes-max\` sets \`requestBytesMax\`.

[\`/metrics\`](metrics.md) counts rejected requests and connections by limit (\`quorate_limits_met_total\`), and rejected spans by reason
(\`quorate_otlp_spans_rejected_total\`).

In the limits whose names start with \`export\`, \`spreadsheet\` or \`archiveScan\`, an *export* is a [file of query results](explore.md#export-spans), as written by \`quorate trace export\`. In all others, it is an OTLP request.

${renderTable(['Limit', 'Value', 'Description'], rows)}
`;
}

/** Formats a limit in the unit that its name implies, such as `10 MiB` or `5 s`. */
function formatLimit(name: string, value: number): string {
  if (name.includes('Bytes')) {
    for (const [unit, size] of [
      ['MiB', 2 ** 20],
      ['KiB', 2 ** 10],
    ] as const) {
      if (value % size === 0) return `${value / size} ${unit}`;
    }
    return `${value} B`;
  }
  if (name.includes('Percent')) return `${value}%`;
  if (/Ms(?:Max|Min)?$/.test(name)) return value % 1_000 === 0 ? `${value / 1_000} s` : `${value} ms`;
  return String(value);
}
