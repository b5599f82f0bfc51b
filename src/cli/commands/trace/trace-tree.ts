/**
 * Draws a trace as text: a tree of spans, each with its service, duration and a bar on a common time line. Every span
 * is shown exactly once, even if its parent is missing or, in damaged data, its own descendant.
 */
import { formatDuration } from '../../../common/format.ts';
import { nsPerMs } from '../../../common/units.ts';
import { statusCode } from '../../../otlp/constants.ts';
import { type Attributes, type DecodedSpan, iterateSpans } from '../../../otlp/read-trace.ts';
import { walkTree } from '../../../otlp/span-tree.ts';
import { formatZonedTime } from '../../output/local-time.ts';
import { sanitize, getDisplayWidth, truncateToWidth, createPainter } from '../../output/terminal-text.ts';

export interface TreeOptions {
  /** Columns of the terminal. From 40 columns on, no line of the tree is longer than this. */
  readonly width: number;
  readonly colour: boolean;
}

const durationColumns = 9;
const barColumnsMin = 10;
const hues = ['cyan', 'green', 'yellow', 'blue', 'magenta'] as const;
const labelColumnsMin = 20;
/** Branches deeper than this are not indented further. */
const depthShownMax = 24;

/** What the tree shows of a span. */
type TreeSpan = Readonly<ReturnType<typeof treeSpan>>;

function treeSpan({ resource, traceId, spanId, parentSpanId, name, status, events, links, ...times }: DecodedSpan) {
  const isError = status.code === statusCode.error;
  const exception = events.find((event) => event.name === 'exception');
  const said = status.message || textIn(exception?.attributes ?? [], 'exception.message');
  return {
    service: textIn(resource.attributes, 'service.name') ?? 'unknown service',
    traceId,
    spanId,
    // Some SDKs write a root's parent id as all zeros or as its own id.
    parentSpanId: /^0*$/.test(parentSpanId) || parentSpanId === spanId ? '' : parentSpanId,
    name,
    startNs: times.startTimeUnixNano,
    endNs: times.endTimeUnixNano,
    isError,
    errorMessage: isError ? (said ?? '') : '',
    events: events.length,
    links: links.length,
  };
}

function textIn(attributes: Attributes, name: string): string | undefined {
  const value = attributes.find(([key]) => key === name)?.[1];
  return typeof value === 'string' ? value : undefined;
}

/** `trace` is TracesData bytes. */
export function renderTrace(trace: Uint8Array, { width, colour }: TreeOptions): string {
  const spans = Array.from(iterateSpans(trace), treeSpan);
  const [first] = spans;
  if (first === undefined) return 'An empty trace.';
  const paint = createPainter(colour);
  const startNs = spans.reduce((least, span) => (span.startNs < least ? span.startNs : least), first.startNs);
  // A span that has not ended has no end time. So the latest known start or end of any span ends the time line.
  const endNs = spans.reduce((most, { startNs: from, endNs: to }) => maxOf(most, from, to), startNs);
  const services = [...new Set(spans.map(({ service }) => service))].toSorted();
  const hueOf = new Map(services.map((service, index) => [service, hues[index % hues.length] ?? 'cyan']));

  const rows = [...walk(spans)].map((branch) => ({ ...branch, label: labelOf(branch) }));
  const labelWidth = rows.reduce((most, { label }) => Math.max(most, getDisplayWidth(label)), 0);
  const barWidthMin = Math.max(barColumnsMin, width >> 2);
  const labelRoom = Math.max(labelColumnsMin, width - durationColumns - barWidthMin - 4);
  const labelColumns = Math.min(labelWidth, labelRoom);
  const barColumns = width - labelColumns - durationColumns - 4;

  const lines = rows.flatMap(({ span, branch, below, label }) => {
    const hue = hueOf.get(span.service) ?? 'cyan';
    const text = truncateToWidth(label, labelColumns);
    const nameAt = branch.length + sanitize(span.service).length;
    const name = text.slice(nameAt);
    const painted =
      paint('dim', text.slice(0, branch.length)) +
      paint(hue, text.slice(branch.length, nameAt)) +
      (span.isError ? paint('red', name) : name);
    const pad = ' '.repeat(Math.max(0, labelColumns - getDisplayWidth(text)));
    const line = `${painted}${pad}  ${(span.endNs === 0n ? 'open' : formatDuration(span.endNs - span.startNs)).padStart(durationColumns)}`;
    const { offset, bar } = barOf(span, startNs, endNs, Math.max(1, barColumns));
    const drawn = barColumns < barColumnsMin ? '' : `  ${' '.repeat(offset)}${paint(span.isError ? 'red' : hue, bar)}`;
    if (!span.isError) return [line + drawn];
    return [line + drawn, paint('red', truncateToWidth(`${below}✗ ${sanitize(span.errorMessage) || 'error'}`, width))];
  });
  const errors = spans.filter(({ isError }) => isError).length;
  const summary = [count(spans.length, 'span'), count(services.length, 'service'), count(errors, 'error')]
    .filter((part) => part !== '')
    .concat(formatDuration(endNs - startNs), `from ${formatTime(startNs)}`);
  return [`${paint('bold', 'trace')} ${first.traceId}`, summary.join(', '), '', ...lines].join('\n');
}

const maxOf = (...values: bigint[]): bigint => values.reduce((most, value) => (value > most ? value : most));

/** `└─ checkout  place order (2 events, 1 link)` */
function labelOf({ span, branch }: Branch): string {
  const isOrphan = span.parentSpanId !== '' && branch === '';
  const notes = [count(span.events, 'event'), count(span.links, 'link'), isOrphan ? 'its parent is missing' : '']
    .filter((note) => note !== '')
    .join(', ');
  return `${branch}${sanitize(span.service)}  ${sanitize(span.name)}${notes === '' ? '' : ` (${notes})`}`;
}

interface Branch {
  readonly span: TreeSpan;
  /** `branch` is drawn before the span, and `below` before the lines under it that belong to it. */
  readonly branch: string;
  readonly below: string;
}

function* walk(spans: readonly TreeSpan[]): Generator<Branch> {
  /** By depth: what is drawn before the branches at that depth. */
  const trunks = [''];
  for (const { span, depth, isLast, hasChildren } of walkTree(spans, ({ startNs }) => startNs)) {
    const trunk = trunks[depth] as string;
    const inner = depth === 0 || depth > depthShownMax ? trunk : trunk + (isLast ? '   ' : '│  ');
    trunks[depth + 1] = inner;
    yield {
      span,
      branch: depth === 0 ? '' : trunk + (isLast ? '└─ ' : '├─ '),
      below: inner + (hasChildren ? '│  ' : ''),
    };
  }
}

/** The place of a span on the time line, in columns. Its bar always has at least the narrowest character. */
function barOf(span: TreeSpan, startNs: bigint, endNs: bigint, columns: number): { offset: number; bar: string } {
  const total = Math.max(1, Number(endNs - startNs));
  const offset = Math.min(columns - 1, Math.floor((Number(span.startNs - startNs) / total) * columns));
  const length = Math.round((Math.max(0, Number(span.endNs - span.startNs)) / total) * columns);
  return { offset, bar: length === 0 ? '▏' : '█'.repeat(Math.min(length, columns - offset)) };
}

/** The time of this machine, as lists of traces show it. */
const formatTime = (ns: bigint): string => formatZonedTime(Number(ns / nsPerMs));

/** `3 spans`, `1 span`, and nothing for 0. */
export const count = (number: number, word: string): string =>
  number === 0 ? '' : `${number} ${word}${number === 1 ? '' : 's'}`;
