/**
 * A trace as a short text: a tree of the spans that matter most, which are those that failed and those that took longest. What
 * is left out is summed up in its place, so that the text fits into the context of an agent.
 */
import { formatDuration } from '../../common/format.ts';
import { nsPerMs } from '../../common/units.ts';
import { rankAddress, hasAddress } from '../../otlp/address-keys.ts';
import { getDistinguishingAddress } from '../../otlp/peer-address.ts';
import type { DecodedSpan } from '../../otlp/read-trace.ts';
import { computeDurationNs, hasFailed, describeFailure } from '../../otlp/span-outcome.ts';
import { type SpanTreeEntry, walkTree } from '../../otlp/span-tree.ts';
import { formatValueAsJson } from '../../otlp/format-value.ts';

const rowsMax = 60;
/** Of siblings that do the same and did not fail, this many count as different. */
const alikeMax = 3;
const kindsShownMax = 3;
/** This many spans are shown with their attributes. */
const tellingMax = 6;
const attributesInTreeMax = 12;
const valueLengthMax = 400;
const stackLengthMax = 2_000;
const attributesMax = 100;
const eventsMax = 20;
/** Digits of a span id that the outline shows. */
const shortIdLength = 8;
const kindNames = ['unspecified', 'internal', 'server', 'client', 'producer', 'consumer'];

interface Row extends SpanTreeEntry<DecodedSpan> {
  readonly parent: Row | null;
  /** Its place in the tree. */
  readonly at: number;
}

/** `shop "GET" to ledger.svc`: many SDKs call each request `GET`. */
export function operationOf(span: DecodedSpan): string {
  const { resource, name } = span;
  const address = getDistinguishingAddress(name, addressOf(span));
  return `${textOf(resource.serviceName)} ${quoted(name)}${address === '' ? '' : ` to ${textOf(address)}`}`;
}

/** As `readPeerAddress` finds it in a stored span. */
function addressOf({ kind, attributes }: DecodedSpan): string {
  if (!hasAddress(kind)) return '';
  let [best, bestPlace] = ['', Infinity];
  for (const [key, value] of attributes) {
    const place = typeof value === 'string' ? rankAddress(kind, key, value) : null;
    if (place !== null && place <= bestPlace) [best, bestPlace] = [value as string, place];
  }
  return best;
}

export const shortId = ({ spanId }: Pick<DecodedSpan, 'spanId'>): string => spanId.slice(0, shortIdLength);

/** The time that each span spent itself, while none of its children ran, in ns. */
export function selfTimes(spans: readonly DecodedSpan[]): Map<DecodedSpan, bigint> {
  const children = Map.groupBy(spans, ({ parentSpanId }) => parentSpanId);
  return new Map(
    spans.map((span) => {
      const { startTimeUnixNano, endTimeUnixNano, spanId } = span;
      let covered = 0n;
      let to = startTimeUnixNano;
      const under = (children.get(spanId) ?? []).toSorted((a, b) => compare(a.startTimeUnixNano, b.startTimeUnixNano));
      for (const child of under) {
        const from = child.startTimeUnixNano > to ? child.startTimeUnixNano : to;
        const end = child.endTimeUnixNano < endTimeUnixNano ? child.endTimeUnixNano : endTimeUnixNano;
        if (end <= from) continue;
        covered += end - from;
        to = end;
      }
      return [span, computeDurationNs(span) - covered];
    }),
  );
}

const compare = (a: bigint, b: bigint): number => (a === b ? 0 : a < b ? -1 : 1);

/** The spans as an indented list. They are all below the span `topId`, if there is one. */
export function outline(spans: readonly DecodedSpan[], topId = ''): string {
  const rows = rowsOf(spans);
  const kept = keptRows(rows);
  const self = selfTimes(spans);
  const first = rows[0]?.span.startTimeUnixNano ?? 0n;
  const hidden = Map.groupBy(
    rows.filter((row) => !kept.has(row)),
    nearestKept(kept),
  );
  const shownWhole = new Set(telling(rows));
  const lines: string[] = [];
  /** Rows whose left-out children are still to be summed up, the deepest last. */
  const open: Row[] = [];
  const close = (depth: number): void => {
    for (let row = open.at(-1); row !== undefined && row.depth >= depth; row = open.at(-1)) {
      open.pop();
      const left = hidden.get(row);
      if (left !== undefined) lines.push(`${'  '.repeat(row.depth + 1)}… ${leftOut(left.map(({ span }) => span))}`);
    }
  };
  for (const row of rows) {
    if (!kept.has(row)) continue;
    close(row.depth);
    const indent = '  '.repeat(row.depth);
    lines.push(indent + lineOf(row, first, self.get(row.span) ?? 0n, topId));
    if (shownWhole.has(row.span))
      lines.push(...attributesOf(row.span.attributes, attributesInTreeMax).map((line) => indent + line));
    open.push(row);
  }
  close(0);
  const others = hidden.get(null);
  if (others !== undefined) lines.push(`… ${leftOut(others.map(({ span }) => span))}`);
  return lines.join('\n');
}

/** The spans that are shown with their attributes: the first one, those where a failure began, and then others that failed. */
function telling(rows: readonly Row[]): DecodedSpan[] {
  const failed = rows.filter(({ span }) => hasFailed(span));
  const passedOn = new Set(failed.map(({ parent }) => parent));
  const ordered = [...rows.slice(0, 1), ...failed.filter((row) => !passedOn.has(row)), ...failed];
  return [...new Set(ordered.map(({ span }) => span))].slice(0, tellingMax);
}

function rowsOf(spans: readonly DecodedSpan[]): Row[] {
  const rows: Row[] = [];
  const above: Row[] = [];
  for (const place of walkTree(spans, ({ startTimeUnixNano }) => startTimeUnixNano)) {
    const row = { ...place, parent: place.depth === 0 ? null : (above[place.depth - 1] ?? null), at: rows.length };
    above[place.depth] = row;
    rows.push(row);
  }
  return rows;
}

/** The most important rows, and all above them. */
function keptRows(rows: readonly Row[]): ReadonlySet<Row> {
  const alike = new Map<string, number>();
  const rankOf = (row: Row): number => {
    if (hasFailed(row.span)) return 2;
    const key = `${row.parent?.at ?? ''} ${operationOf(row.span)}`;
    const before = alike.get(key) ?? 0;
    alike.set(key, before + 1);
    return before < alikeMax ? 1 : 0;
  };
  const byDuration = rows.toSorted((a, b) => compare(computeDurationNs(b.span), computeDurationNs(a.span)));
  const ranks = new Map(byDuration.map((row) => [row, rankOf(row)]));
  const kept = new Set<Row>();
  const isSmall = rows.length <= alikeMax * 4;
  for (const row of byDuration.toSorted((a, b) => (ranks.get(b) ?? 0) - (ranks.get(a) ?? 0))) {
    if (kept.size >= rowsMax || (ranks.get(row) === 0 && !isSmall)) break;
    const path: Row[] = [];
    for (let one: Row | null = row; one !== null && !kept.has(one); one = one.parent) path.push(one);
    if (kept.size + path.length <= rowsMax) for (const one of path) kept.add(one);
  }
  return kept;
}

const nearestKept =
  (kept: ReadonlySet<Row>) =>
  ({ parent }: Row): Row | null => {
    let row = parent;
    while (row !== null && !kept.has(row)) row = row.parent;
    return row;
  };

/** `- checkout "POST /orders" 1.20 s (40.0 ms itself) at +3.00 ms [a1b2c3d4] FAILED: no money` */
function lineOf({ span, hasChildren, depth }: Row, firstNs: bigint, selfNs: bigint, topId: string): string {
  const took = computeDurationNs(span);
  const parts = [
    `- ${operationOf(span)}`,
    span.endTimeUnixNano === 0n ? 'not ended' : formatDuration(took),
    ...(hasChildren && selfNs * 10n >= took ? [`(${formatDuration(selfNs)} itself)`] : []),
    ...(depth === 0 && span.parentSpanId !== topId ? ['(its parent is missing)'] : []),
    `at +${formatDuration(span.startTimeUnixNano - firstNs)}`,
    `[${shortId(span)}]`,
    ...(hasFailed(span) ? [`FAILED: ${textOf(describeFailure(span))}`] : []),
  ];
  return parts.join(' ');
}

/** `40 more: 38 x db "SELECT" (300 ms together, 20 ms at most), 2 x ...` */
function leftOut(spans: readonly DecodedSpan[]): string {
  const kinds = [...Map.groupBy(spans, operationOf)].toSorted(([, a], [, b]) => b.length - a.length);
  const shown = kinds.slice(0, kindsShownMax).map(([operation, alike]) => {
    const durations = alike.map(computeDurationNs);
    const most = durations.reduce((longest, ns) => (ns > longest ? ns : longest), 0n);
    return `${alike.length} x ${operation} (${formatDuration(sumOf(durations))} together, ${formatDuration(most)} at most)`;
  });
  const others = kinds.length > kindsShownMax ? [`${kinds.length - kindsShownMax} other operations`] : [];
  return `${spans.length} more: ${[...shown, ...others].join(', ')}`;
}

export const sumOf = (numbers: readonly bigint[]): bigint => numbers.reduce((sum, number) => sum + number, 0n);

/** Everything that a span says. */
export function details(span: DecodedSpan): string {
  const { resource, scope, attributes, events, links } = span;
  return [
    `${operationOf(span)} [${span.spanId}], kind ${kindNames[span.kind] ?? span.kind}, ${formatDuration(computeDurationNs(span))}`,
    ...(hasFailed(span) ? [`FAILED: ${textOf(describeFailure(span))}`] : []),
    ...section('Attributes', attributesOf(attributes)),
    ...events
      .slice(0, eventsMax)
      .flatMap((event) =>
        section(
          `Event ${quoted(event.name)} at +${formatDuration(event.timeUnixNano - span.startTimeUnixNano)}`,
          attributesOf(event.attributes),
        ),
      ),
    ...(events.length > eventsMax ? [`… ${events.length - eventsMax} more events`] : []),
    ...links.slice(0, eventsMax).map((link) => `Link to span ${link.spanId} of trace ${link.traceId}`),
    ...section(`Resource`, attributesOf(resource.attributes)),
    ...(scope.name === '' ? [] : [`Instrumented by ${textOf(`${scope.name} ${scope.version}`.trim())}`]),
  ].join('\n');
}

const section = (title: string, lines: readonly string[]): string[] =>
  lines.length === 0 ? [title] : [`${title}:`, ...lines];

function attributesOf(attributes: DecodedSpan['attributes'], most = attributesMax): string[] {
  const lines = attributes.slice(0, most).map(([key, value]) => {
    const lengthMax = key === 'exception.stacktrace' ? stackLengthMax : valueLengthMax;
    return `  ${textOf(key)} = ${cut(formatValueAsJson(value), lengthMax)}`;
  });
  return attributes.length > most ? [...lines, `  … ${attributes.length - most} more`] : lines;
}

// oxlint-disable-next-line no-restricted-globals -- It writes a time, and does not read the clock.
export const timeText = (ns: bigint): string => new Date(Number(ns / nsPerMs)).toISOString();

/** A name from outside, on one line. */
export const textOf = (text: string): string => cut(text.replaceAll(/\s+/g, ' '), valueLengthMax);
export const quoted = (name: string): string => JSON.stringify(textOf(name));
export const cut = (text: string, lengthMax: number): string =>
  text.length <= lengthMax ? text : `${text.slice(0, lengthMax)}… (${text.length} characters)`;
