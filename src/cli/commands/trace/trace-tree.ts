/**
 * Renders a trace as text: a tree of spans, each with its service, its duration and a bar on a shared timeline. Every
 * span is shown exactly once, even if its parent is missing or the parent links form a cycle. Log records are listed
 * below their span. A placeholder for a missing span has no duration, and is not counted.
 *
 * A legend above the tree lists the tenants and writers. If they differ between spans, each row starts with the number
 * of its legend entry. That column never holds text from a span, so a span name cannot forge the number.
 */
import { formatDuration, pluralize } from '../../../common/format.ts';
import { defaultTenant } from '../../../common/tenants.ts';
import { nsPerMs } from '../../../common/units.ts';
import { statusCode } from '../../../otlp/constants.ts';
import { describeRecord, listRecordEvents } from '../../../otlp/logs/describe-records.ts';
import { isPlaceholder, isUnsampled } from '../../../otlp/logs/placeholder.ts';
import type { RecordedProvenance } from '../../../otlp/provenance.ts';
import { type Attributes, type DecodedSpan, iterateSpans } from '../../../otlp/read-trace.ts';
import { isExceptionEvent } from '../../../otlp/span-outcome.ts';
import { walkTree } from '../../../otlp/span-tree.ts';
import { formatZonedTime } from '../../output/local-time.ts';
import { sanitizeForTerminal, getDisplayWidth, truncateToWidth, createColorizer } from '../../output/terminal-text.ts';

export interface TreeOptions {
  /** The width of the terminal. If it is at least 40, no line of the tree exceeds it. */
  readonly width: number;
  readonly color: boolean;
}

const durationColumns = 9;
const minBarColumns = 10;
const serviceColors = ['cyan', 'green', 'yellow', 'blue', 'magenta'] as const;
const minLabelColumns = 20;
/** Branches deeper than this are not indented further. */
const maxIndentDepth = 24;
const maxLogRecordsPerSpan = 5;

type TreeSpan = Readonly<ReturnType<typeof toTreeSpan>>;

function toTreeSpan(span: DecodedSpan) {
  const { resource, traceId, spanId, parentSpanId, name, status, events, links } = span;
  const isError = status.code === statusCode.error;
  const exception = events.find(isExceptionEvent);
  const message = status.message || getStringAttribute(exception?.attributes ?? [], 'exception.message');
  return {
    service: getStringAttribute(resource.attributes, 'service.name') ?? 'unknown service',
    provenance: formatProvenance(resource),
    traceId,
    spanId,
    // Some SDKs set the parent ID of a root span to all zeros, or to its own ID.
    parentSpanId: /^0*$/.test(parentSpanId) || parentSpanId === spanId ? '' : parentSpanId,
    name,
    startNs: span.startTimeUnixNano,
    endNs: span.endTimeUnixNano,
    isError,
    errorMessage: isError ? (message ?? '') : '',
    events: events.length,
    links: links.length,
    isPlaceholder: isPlaceholder(span),
    isUnsampled: isUnsampled(span),
    recordLines: formatLogRecords(span),
  };
}

/** For example, `tenant prod, writer shop`. */
const formatProvenance = ({ tenant = defaultTenant, writer }: RecordedProvenance): string =>
  sanitizeForTerminal(`tenant ${tenant}, ${writer === undefined ? 'no writer' : `writer ${writer}`}`);

/** Returns the lines that list the spans' tenants and writers, and the prefix that refers to each entry. */
function buildProvenanceLegend(spans: readonly TreeSpan[]) {
  const entries = [...new Set(spans.map(({ provenance }) => provenance))].toSorted();
  const markerColumns = entries.length > 1 ? `[${entries.length}] `.length : 0;
  const markers = new Map(
    entries.map((entry, index) => [entry, markerColumns === 0 ? '' : `[${index + 1}]`.padEnd(markerColumns)]),
  );
  const isRecorded = entries.some((entry) => entry !== formatProvenance({}));
  return { legend: isRecorded ? Array.from(markers, ([entry, marker]) => marker + entry) : [], markers, markerColumns };
}

/** Returns lines such as `· WARN retry: the bank is slow`. */
function formatLogRecords(span: DecodedSpan): string[] {
  const events = listRecordEvents(span);
  const lines = events.slice(0, maxLogRecordsPerSpan).map((event) => {
    const { title, text } = describeRecord(event);
    return `· ${sanitizeForTerminal(`${title}${text === '' ? '' : `: ${text}`}`.replaceAll(/\s+/g, ' '))}`;
  });
  const omittedCount = events.length - lines.length;
  return omittedCount === 0 ? lines : [...lines, `· ${pluralize(omittedCount, 'more log record')} (see --format logs)`];
}

function getStringAttribute(attributes: Attributes, name: string): string | undefined {
  const value = attributes.find(([key]) => key === name)?.[1];
  return typeof value === 'string' ? value : undefined;
}

/** `trace` is TracesData bytes. */
export function renderTrace(trace: Uint8Array, { width: terminalWidth, color }: TreeOptions): string {
  const treeSpans = Array.from(iterateSpans(trace), toTreeSpan);
  const realSpans = treeSpans.filter((span) => !span.isPlaceholder);
  const timedSpans = realSpans.length === 0 ? treeSpans : realSpans;
  const [firstSpan] = timedSpans;
  if (firstSpan === undefined) return 'The trace is empty.';
  const colorize = createColorizer(color);
  const { legend, markers, markerColumns } = buildProvenanceLegend(treeSpans);
  const width = terminalWidth - markerColumns;
  const startNs = timedSpans.reduce((min, span) => (span.startNs < min ? span.startNs : min), firstSpan.startNs);
  // An open span has no end time, so the timeline ends at the latest start or end of any span.
  const endNs = timedSpans.reduce((max, { startNs: from, endNs: to }) => maxBigInt(max, from, to), startNs);
  const services = [...new Set(realSpans.map(({ service }) => service))].toSorted();
  const colorsByService = new Map(
    services.map((service, index) => [service, serviceColors[index % serviceColors.length] ?? 'cyan']),
  );

  const rows = [...layOutTree(treeSpans)].map((branch) => ({ ...branch, label: formatLabel(branch) }));
  const labelWidth = rows.reduce((max, { label }) => Math.max(max, getDisplayWidth(label)), 0);
  const reservedBarColumns = Math.max(minBarColumns, width >> 2);
  const maxLabelColumns = Math.max(minLabelColumns, width - durationColumns - reservedBarColumns - 4);
  const labelColumns = Math.min(labelWidth, maxLabelColumns);
  const barColumns = width - labelColumns - durationColumns - 4;

  const renderRow = ({ span, branch, continuation, label }: (typeof rows)[number]): string[] => {
    const serviceColor = colorsByService.get(span.service) ?? 'cyan';
    const text = truncateToWidth(label, labelColumns);
    const nameOffset = branch.length + sanitizeForTerminal(span.service).length;
    const name = text.slice(nameOffset);
    const coloredLabel =
      colorize('dim', text.slice(0, branch.length)) +
      colorize(serviceColor, text.slice(branch.length, nameOffset)) +
      (span.isError ? colorize('red', name) : name);
    const recordLines = span.recordLines.map((record) =>
      colorize('dim', truncateToWidth(continuation + record, width)),
    );
    if (span.isPlaceholder) return [colorize('yellow', truncateToWidth(label, width)), ...recordLines];
    const padding = ' '.repeat(Math.max(0, labelColumns - getDisplayWidth(text)));
    const line = `${coloredLabel}${padding}  ${(span.endNs === 0n ? 'open' : formatDuration(span.endNs - span.startNs)).padStart(durationColumns)}`;
    const { offset, bar } = layOutBar(span, startNs, endNs, Math.max(1, barColumns));
    const renderedBar =
      barColumns < minBarColumns ? '' : `  ${' '.repeat(offset)}${colorize(span.isError ? 'red' : serviceColor, bar)}`;
    if (!span.isError) return [line + renderedBar, ...recordLines];
    return [
      line + renderedBar,
      colorize('red', truncateToWidth(`${continuation}✗ ${sanitizeForTerminal(span.errorMessage) || 'error'}`, width)),
      ...recordLines,
    ];
  };
  const lines = rows.flatMap((row) =>
    renderRow(row).map(
      (line, index) => (index === 0 ? (markers.get(row.span.provenance) ?? '') : ' '.repeat(markerColumns)) + line,
    ),
  );
  const errorCount = realSpans.filter(({ isError }) => isError).length;
  const summary = [
    pluralize(realSpans.length, 'span'),
    ...(services.length === 0 ? [] : [pluralize(services.length, 'service')]),
    ...(errorCount === 0 ? [] : [pluralize(errorCount, 'error')]),
    formatDuration(endNs - startNs),
    `from ${formatZonedTime(Number(startNs / nsPerMs))}`,
    ...(treeSpans.every((span) => span.isUnsampled) ? ['not sampled'] : []),
  ];
  return [`${colorize('bold', 'trace')} ${firstSpan.traceId}`, summary.join(', '), ...legend, '', ...lines].join('\n');
}

const maxBigInt = (...values: bigint[]): bigint => values.reduce((max, value) => (value > max ? value : max));

/** Returns a label such as `└─ checkout  place order (2 events, 1 link)`. */
function formatLabel({ span, branch }: TreeRow): string {
  if (span.isPlaceholder) return `${sanitizeForTerminal(span.service)}  (${sanitizeForTerminal(span.name)})`;
  const isOrphan = span.parentSpanId !== '' && branch === '';
  const notes = [
    span.events === 0 ? '' : pluralize(span.events, 'event'),
    span.links === 0 ? '' : pluralize(span.links, 'link'),
    isOrphan ? 'missing parent' : '',
  ]
    .filter((note) => note !== '')
    .join(', ');
  return `${branch}${sanitizeForTerminal(span.service)}  ${sanitizeForTerminal(span.name)}${notes === '' ? '' : ` (${notes})`}`;
}

interface TreeRow {
  readonly span: TreeSpan;
  /** `branch` is the tree prefix of the span's line, and `continuation` that of its additional lines. */
  readonly branch: string;
  readonly continuation: string;
}

function* layOutTree(spans: readonly TreeSpan[]): Generator<TreeRow> {
  /** The prefix that precedes the branches at each depth. */
  const indentPrefixes = [''];
  for (const { span, depth, isLast, hasChildren } of walkTree(spans, ({ startNs }) => startNs)) {
    const indentPrefix = indentPrefixes[depth] as string;
    const childPrefix = depth === 0 || depth > maxIndentDepth ? indentPrefix : indentPrefix + (isLast ? '   ' : '│  ');
    indentPrefixes[depth + 1] = childPrefix;
    yield {
      span,
      branch: depth === 0 ? '' : indentPrefix + (isLast ? '└─ ' : '├─ '),
      continuation: childPrefix + (hasChildren ? '│  ' : ''),
    };
  }
}

/** Positions a span on the timeline, in columns. The bar is always at least one character long. */
function layOutBar(span: TreeSpan, startNs: bigint, endNs: bigint, columns: number): { offset: number; bar: string } {
  const totalNs = Math.max(1, Number(endNs - startNs));
  const offset = Math.min(columns - 1, Math.floor((Number(span.startNs - startNs) / totalNs) * columns));
  const length = Math.round((Math.max(0, Number(span.endNs - span.startNs)) / totalNs) * columns);
  return { offset, bar: length === 0 ? '▏' : '█'.repeat(Math.min(length, columns - offset)) };
}
