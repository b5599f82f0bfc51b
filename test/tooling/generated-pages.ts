/** The pages of docs/ that are made from tables in the code: `make docs` writes them, a test fails when they are stale. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { buildOpenApiDocument } from '../../src/api/v1/openapi.ts';
import { connectionSettings } from '../../src/config/command-flags.ts';
import { gatewaySettings } from '../../src/config/gateway-flags.ts';
import { credentialSettings } from '../../src/config/node-credentials.ts';
import { flagGroups, nodeSettings, startSettings } from '../../src/config/node-flags.ts';
import type { Setting, Settings } from '../../src/config/settings.ts';
import { limits, documentedLimits } from '../../src/common/limits.ts';
import { chartSchema } from './chart-schema.ts';

const root = join(import.meta.dirname, '../..');
const notice = (source: string): string =>
  `<!-- Made from ${source} by \`make docs\`. Edit the source, not this page. -->`;

/** Path from the root, and text, of every generated page. */
export function generatedPages(): { readonly path: string; readonly text: string }[] {
  return [
    { path: 'cluster/chart/values.schema.json', text: chartSchema() },
    { path: 'cluster/k8s/monitoring/alerts.yaml', text: prometheusRule() },
    { path: 'docs/configuration.md', text: configurationPage() },
    { path: 'docs/limits.md', text: limitsPage() },
    { path: 'docs/openapi.json', text: `${JSON.stringify(buildOpenApiDocument(), null, 2)}\n` },
  ];
}

/** The alerts as the Prometheus operator takes them. */
function prometheusRule(): string {
  const alerts = readFileSync(join(root, 'cluster/prometheus/alerts.yaml'), 'utf8');
  const groups = alerts.slice(alerts.indexOf('\ngroups:') + 1).trimEnd();
  return `# Made from cluster/prometheus/alerts.yaml by \`make docs\`. Edit the source, not this file.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: quorate
  labels: { app.kubernetes.io/name: quorate }
spec:
${groups.replaceAll(/^(?=.)/gm, '  ')}
`;
}

function configurationPage(): string {
  const [ofNode, ofCommands] = [sharedWith(nodeSettings), sharedWith(credentialSettings)];
  const ofGateway = Object.keys(gatewaySettings).filter((name) => ![...ofNode, ...ofCommands].includes(name));
  return `${notice('src/config/')}

# Configuration

Each flag is also an environment variable. These two commands do the same:

\`\`\`sh
quorate start --config /etc/quorate/n1.json --log-level debug --redact-cards
QUORATE_LOG_LEVEL=debug QUORATE_REDACT_CARDS=true quorate start --config /etc/quorate/n1.json
\`\`\`

- A flag wins over its variable. An unknown variable has no effect, and a warning names it.
- \`quorate COMMAND --help\` lists the flags of any command.

## quorate start

Only this command takes a config file. Flags and variables win over the file:
\`{"id": "n1", "data": "/var/lib/quorate", "redact-cards": true}\`.

${Object.entries(flagGroups)
  .map(([title, names]) => `### ${title}\n\n${settingsTable(pick(startSettings, names))}`)
  .join('\n\n')}

## quorate gateway

[The gateway](gateway.md) has these flags of its own:

${settingsTable(pick(gatewaySettings, ofGateway))}

These flags of \`quorate start\` mean the same here: ${flagList(ofNode)}.

These flags of [other commands](#other-commands) mean the same here: ${flagList(ofCommands)}.

## Other commands

All commands that talk to a cluster have these flags:

${settingsTable(connectionSettings)}
`;
}

/** The flags of the gateway that mean exactly the same in `table`. */
const sharedWith = (table: Settings): string[] =>
  Object.entries(gatewaySettings).flatMap(([name, setting]) => (table[name] === setting ? [name] : []));

const pick = (table: Settings, names: readonly string[]): Settings =>
  Object.fromEntries(
    names.flatMap((name) => {
      const setting = table[name];
      return setting === undefined ? [] : [[name, setting] as const];
    }),
  );

const flagList = (names: readonly string[]): string => names.map((name) => code(`--${name}`)).join(', ');

function settingsTable(table: Settings): string {
  const rows = Object.entries(table).map(([name, setting]) => [
    code(`--${name} ${setting.placeholder}`.trimEnd()),
    defaultOf(setting),
    setting.description.replaceAll(/\b([a-z-]+)\.md\b/g, '[$1]($1.md)'),
  ]);
  return markdownTable(['flag', 'default', 'what it does'], rows);
}

function defaultOf({ placeholder, default: text }: Setting<unknown>): string {
  if (text === undefined) return 'required';
  if (text === '<none>' || placeholder === '') return '';
  return /^<(.*)>$/.exec(text)?.[1] ?? code(text);
}

/** What src/common/limits.ts says of each of its entries: a comment holds for every entry up to the next comment or empty line. */
export function explainedLimits(): ReadonlyMap<string, string> {
  const source = readFileSync(join(root, 'src/common/limits.ts'), 'utf8');
  const explained = new Map<string, string>();
  let comment = '';
  const [, table = ''] = /^export const limits = {$(.*?)^}/ms.exec(source) ?? [];
  for (const line of table.split('\n')) {
    if (line.trim() === '') comment = '';
    comment = /^ {2}\/\*\* (.*) \*\/$/.exec(line)?.[1] ?? comment;
    const name = /^ {2}(\w+): /.exec(line)?.[1];
    if (name !== undefined) explained.set(name, comment);
  }
  return explained;
}

function limitsPage(): string {
  const explained = explainedLimits();
  const rows = documentedLimits.map((name) => [
    code(name),
    formatLimit(name, limits[name]),
    // The rest of the comment, and the numbers of rules, are for those who read the code.
    explained.get(name)?.replace(/(?<=\.) .*/, '') ?? '',
  ]);
  return `${notice('src/common/limits.ts')}

# Limits

These limits are fixed. Limits of requests and spans have flags ([configuration](configuration.md)): \`requestBytesMax\` is \`--request-bytes-max\`.

\`/metrics\` counts refused requests and connections by limit (\`quorate_limits_met_total\`), and rejected spans by reason
(\`quorate_otlp_spans_rejected_total\`).

${markdownTable(['limit', 'value', 'what it limits'], rows)}
`;
}

/** \`10485760\` bytes -> \`10 MiB\`; \`5000\` ms -> \`5 s\`. */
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
  if (name.includes('Percent')) return `${value} %`;
  if (/Ms(?:Max|Min)?$/.test(name)) return value % 1_000 === 0 ? `${value / 1_000} s` : `${value} ms`;
  return String(value);
}

const code = (text: string): string => `\`${text.replaceAll('|', '\\|')}\``;

function markdownTable(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const lines = [header, header.map(() => '---'), ...rows];
  return lines.map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}
