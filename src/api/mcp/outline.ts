/**
 * Formats a trace as a compact tree of its most important spans: those that failed and those that took longest. Omitted
 * spans are summarized in place, so that the outline fits in an agent's context window.
 */
import { formatDuration, pluralize } from '../../common/format.ts';
import { nsPerMs } from '../../common/units.ts';
import { describeRecord, listRecordEvents } from '../../otlp/logs/describe-records.ts';
import { isPlaceholder } from '../../otlp/logs/placeholder.ts';
import { bodyKey } from '../../otlp/logs/stored-record.ts';
import { findPeerAddress, getDistinguishingAddress } from '../../otlp/peer-address.ts';
import type { DecodedSpan } from '../../otlp/read-trace.ts';
import { computeDurationNs, hasFailed, describeFailure, isExceptionEvent } from '../../otlp/span-outcome.ts';
import { type SpanTreeEntry, walkTree } from '../../otlp/span-tree.ts';
import { formatValueAsJson } from '../../otlp/format-value.ts';
import { spanKinds } from '../../query/language/keywords.ts';

const maxRows = 60;
/** Maximum number of successful sibling spans with the same operation to show, unless the trace is small. */
const maxSimilarSiblings = 3;
const maxSummarizedOperations = 3;
/** Maximum number of spans that are shown with their attributes. */
const maxDetailedSpans = 6;
const maxAttributesInTree = 12;
const maxLogRecordsInTree = 3;
const maxValueLength = 400;
/** Applies to stack traces and the bodies of log records. */
const maxLongValueLength = 2_000;
const maxAttributes = 100;
const maxEvents = 20;
/** Number of span ID digits to show. */
const shortIdLength = 8;

interface Row extends SpanTreeEntry<DecodedSpan> {
  readonly parent: Row | null;
  /** Position in depth-first order. */
  readonly index: number;
}

/** For example, `shop "GET" to ledger.svc`. The address is included because many SDKs name every request `GET`. */
export function formatOperation(span: DecodedSpan): string {
  const { resource, name } = span;
  const address = getDistinguishingAddress(name, findPeerAddress(span.kind, span.attributes)?.value ?? '');
  return `${toSingleLine(resource.serviceName)} ${quoteName(name)}${address === '' ? '' : ` to ${toSingleLine(address)}`}`;
}

export const shortenSpanId = ({ spanId }: Pick<DecodedSpan, 'spanId'>): string => spanId.slice(0, shortIdLength);

/** Returns each span's self time in nanoseconds: its duration minus the time during which a child was running. */
export function computeSelfTimes(spans: readonly DecodedSpan[]): Map<DecodedSpan, bigint> {
  // Zipkin instrumentation gives both sides of a call the same ID. The server span is then the only child of the client
  // span, and the parent of all spans that refer to that ID.
  const clientsById = new Map(
    spans.filter(({ kind }) => spanKinds[kind] === 'client').map((span) => [span.spanId, span]),
  );
  const children = Map.groupBy(
    spans,
    ({ kind, spanId, parentSpanId }) => (spanKinds[kind] === 'server' ? clientsById.get(spanId) : null) ?? parentSpanId,
  );
  return new Map(
    spans.map((span) => {
      const { startTimeUnixNano, endTimeUnixNano, spanId } = span;
      let coveredNs = 0n;
      let cursorNs = startTimeUnixNano;
      const sortedChildren = (children.get(span) ?? children.get(spanId) ?? []).toSorted((a, b) =>
        compareBigInts(a.startTimeUnixNano, b.startTimeUnixNano),
      );
      for (const child of sortedChildren) {
        const overlapStartNs = child.startTimeUnixNano > cursorNs ? child.startTimeUnixNano : cursorNs;
        const overlapEndNs = child.endTimeUnixNano < endTimeUnixNano ? child.endTimeUnixNano : endTimeUnixNano;
        if (overlapEndNs <= overlapStartNs) continue;
        coveredNs += overlapEndNs - overlapStartNs;
        cursorNs = overlapEndNs;
      }
      return [span, computeDurationNs(span) - coveredNs];
    }),
  );
}

const compareBigInts = (a: bigint, b: bigint): number => (a === b ? 0 : a < b ? -1 : 1);

/** Formats the spans as an indented list. If `rootSpanId` is given, they are all descendants of that span. */
export function formatOutline(spans: readonly DecodedSpan[], rootSpanId = ''): string {
  const rows = buildRows(spans);
  const selectedRows = selectRows(rows);
  const selfTimesNs = computeSelfTimes(spans);
  const traceStartNs = rows.find(({ span }) => !isPlaceholder(span))?.span.startTimeUnixNano ?? 0n;
  const omittedByAncestor = Map.groupBy(
    rows.filter((row) => !selectedRows.has(row)),
    (row) => findSelectedAncestor(row, selectedRows),
  );
  const detailedSpans = new Set(selectDetailedSpans(rows));
  const lines: string[] = [];
  /** Stack of rows whose omitted descendants have yet to be summarized. */
  const stack: Row[] = [];
  const closeRows = (depth: number): void => {
    for (let row = stack.at(-1); row !== undefined && row.depth >= depth; row = stack.at(-1)) {
      stack.pop();
      const omittedRows = omittedByAncestor.get(row);
      if (omittedRows !== undefined)
        lines.push(`${'  '.repeat(row.depth + 1)}… ${summarizeOmitted(omittedRows.map(({ span }) => span))}`);
    }
  };
  for (const row of rows) {
    if (!selectedRows.has(row)) continue;
    closeRows(row.depth);
    const indent = '  '.repeat(row.depth);
    lines.push(indent + formatRow(row, traceStartNs, selfTimesNs.get(row.span) ?? 0n, rootSpanId));
    if (detailedSpans.has(row.span)) {
      const attributeLines = isPlaceholder(row.span) ? [] : formatAttributes(row.span.attributes, maxAttributesInTree);
      const provenanceLines = formatProvenance(row.span).map((line) => `  ${line}`);
      for (const line of [...provenanceLines, ...attributeLines, ...formatLogRecords(row.span)])
        lines.push(indent + line);
    }
    stack.push(row);
  }
  closeRows(0);
  const omittedRoots = omittedByAncestor.get(null);
  if (omittedRoots !== undefined) lines.push(`… ${summarizeOmitted(omittedRoots.map(({ span }) => span))}`);
  return lines.join('\n');
}

/**
 * Selects the spans to show with their attributes: the first span, then those where a failure originated, then other
 * failed spans, then placeholders.
 */
function selectDetailedSpans(rows: readonly Row[]): DecodedSpan[] {
  const failedRows = rows.filter(({ span }) => hasFailed(span));
  const parentsOfFailed = new Set(failedRows.map(({ parent }) => parent));
  const rowsByPriority = [
    ...rows.filter(({ span }) => !isPlaceholder(span)).slice(0, 1),
    ...failedRows.filter((row) => !parentsOfFailed.has(row)),
    ...failedRows,
    ...rows.filter(({ span }) => isPlaceholder(span)),
  ];
  return [...new Set(rowsByPriority.map(({ span }) => span))].slice(0, maxDetailedSpans);
}

/** Returns lines such as `  log "WARN retry": "the bank is slow"`. */
function formatLogRecords(span: DecodedSpan): string[] {
  const events = listRecordEvents(span);
  const lines = events.slice(0, maxLogRecordsInTree).map((event) => {
    const { title, text } = describeRecord(event);
    return `  log ${quoteName(title)}${text === '' ? '' : `: ${quoteName(text)}`}`;
  });
  return events.length > lines.length
    ? [...lines, `  … ${pluralize(events.length - lines.length, 'more log record')}`]
    : lines;
}

function buildRows(spans: readonly DecodedSpan[]): Row[] {
  const rows: Row[] = [];
  const ancestors: Row[] = [];
  for (const entry of walkTree(spans, ({ startTimeUnixNano }) => startTimeUnixNano)) {
    const row = {
      ...entry,
      parent: entry.depth === 0 ? null : (ancestors[entry.depth - 1] ?? null),
      index: rows.length,
    };
    ancestors[entry.depth] = row;
    rows.push(row);
  }
  return rows;
}

/** Selects the most important rows, together with their ancestors. */
function selectRows(rows: readonly Row[]): ReadonlySet<Row> {
  const siblingCounts = new Map<string, number>();
  /** Returns 2 for a failure, 1 for the longest few of similar siblings, and 0 for the rest. */
  const rankRow = (row: Row): number => {
    if (hasFailed(row.span) || (isPlaceholder(row.span) && row.span.events.some(isExceptionEvent))) return 2;
    const key = `${row.parent?.index ?? ''} ${formatOperation(row.span)}`;
    const count = siblingCounts.get(key) ?? 0;
    siblingCounts.set(key, count + 1);
    return count < maxSimilarSiblings ? 1 : 0;
  };
  const rowsByDuration = rows.toSorted((a, b) => compareBigInts(computeDurationNs(b.span), computeDurationNs(a.span)));
  const ranks = new Map(rowsByDuration.map((row) => [row, rankRow(row)]));
  const selectedRows = new Set<Row>();
  const isSmall = rows.length <= maxSimilarSiblings * 4;
  for (const row of rowsByDuration.toSorted((a, b) => (ranks.get(b) ?? 0) - (ranks.get(a) ?? 0))) {
    if (selectedRows.size >= maxRows || (ranks.get(row) === 0 && !isSmall)) break;
    const unselectedPath: Row[] = [];
    for (let ancestor: Row | null = row; ancestor !== null && !selectedRows.has(ancestor); ancestor = ancestor.parent)
      unselectedPath.push(ancestor);
    if (selectedRows.size + unselectedPath.length <= maxRows)
      for (const ancestor of unselectedPath) selectedRows.add(ancestor);
  }
  return selectedRows;
}

function findSelectedAncestor({ parent }: Row, selectedRows: ReadonlySet<Row>): Row | null {
  let row = parent;
  while (row !== null && !selectedRows.has(row)) row = row.parent;
  return row;
}

/** For example, `- checkout "POST /orders" 1.20 s (self 40.0 ms) at +3.00 ms [a1b2c3d4] FAILED: card declined`. */
function formatRow(
  { span, hasChildren, depth }: Row,
  traceStartNs: bigint,
  selfNs: bigint,
  rootSpanId: string,
): string {
  if (isPlaceholder(span)) return `- ${formatPlaceholder(span)} [${shortenSpanId(span)}]`;
  const durationNs = computeDurationNs(span);
  const recordCount = listRecordEvents(span).length;
  const parts = [
    `- ${formatOperation(span)}`,
    span.endTimeUnixNano === 0n ? 'not ended' : formatDuration(durationNs),
    ...(hasChildren && selfNs * 10n >= durationNs ? [`(self ${formatDuration(selfNs)})`] : []),
    ...(depth === 0 && span.parentSpanId !== rootSpanId ? ['(parent missing)'] : []),
    `at +${formatDuration(span.startTimeUnixNano - traceStartNs)}`,
    ...(recordCount === 0 ? [] : [`(${pluralize(recordCount, 'log record')})`]),
    `[${shortenSpanId(span)}]`,
    ...(hasFailed(span) ? [`FAILED: ${toSingleLine(describeFailure(span))}`] : []),
  ];
  return parts.join(' ');
}

/** For example, `shop (missing span, 2 log records)`. A placeholder has no known start, duration or kind. */
const formatPlaceholder = ({ resource, name, events }: DecodedSpan): string =>
  `${toSingleLine(resource.serviceName)} (${toSingleLine(name)}, ${pluralize(events.length, 'log record')})`;

/** For example, `40 more: 38 x db "SELECT" (total 300 ms, max 20 ms), 2 x ...`. */
function summarizeOmitted(spans: readonly DecodedSpan[]): string {
  const groups = [...Map.groupBy(spans, formatOperation)].toSorted(([, a], [, b]) => b.length - a.length);
  const summaries = groups.slice(0, maxSummarizedOperations).map(([operation, group]) => {
    if (group.every(isPlaceholder)) return `${group.length} x ${operation}`;
    const durationsNs = group.map(computeDurationNs);
    const maxNs = durationsNs.reduce((longest, ns) => (ns > longest ? ns : longest), 0n);
    return `${group.length} x ${operation} (total ${formatDuration(sumBigInts(durationsNs))}, max ${formatDuration(maxNs)})`;
  });
  const otherOperations =
    groups.length > maxSummarizedOperations
      ? [pluralize(groups.length - maxSummarizedOperations, 'other operation')]
      : [];
  return `${spans.length} more: ${[...summaries, ...otherOperations].join(', ')}`;
}

/** Joins a title and at most `maxLines` lines, and counts the rest. */
export const formatList = (title: string, lines: readonly string[], maxLines: number): string => {
  const omittedNote = lines.length > maxLines ? [`… ${lines.length - maxLines} more`] : [];
  return [title, ...lines.slice(0, maxLines), ...omittedNote].join('\n');
};

export const sumBigInts = (numbers: readonly bigint[]): bigint => numbers.reduce((sum, number) => sum + number, 0n);

/** Formats a span with its attributes, events, links, resource and scope. */
export function formatSpanDetails(span: DecodedSpan): string {
  const { resource, scope, attributes, events, links } = span;
  return [
    isPlaceholder(span)
      ? `${formatPlaceholder(span)} [${span.spanId}]`
      : `${formatOperation(span)} [${span.spanId}], kind ${spanKinds[span.kind] ?? span.kind}, ${formatDuration(computeDurationNs(span))}`,
    ...(hasFailed(span) ? [`FAILED: ${toSingleLine(describeFailure(span))}`] : []),
    ...formatProvenance(span),
    ...(isPlaceholder(span) ? [] : formatSection('Attributes', formatAttributes(attributes))),
    ...events
      .slice(0, maxEvents)
      .flatMap((event) =>
        formatSection(
          `Event ${quoteName(event.name)} at +${formatDuration(event.timeUnixNano - span.startTimeUnixNano)}`,
          formatAttributes(event.attributes),
        ),
      ),
    ...(events.length > maxEvents ? [`… ${pluralize(events.length - maxEvents, 'more event')}`] : []),
    ...links.slice(0, maxEvents).map((link) => `Link to span ${link.spanId} of trace ${link.traceId}`),
    ...formatSection(`Resource`, formatAttributes(resource.attributes)),
    ...(scope.name === '' ? [] : [`Instrumented by ${toSingleLine(`${scope.name} ${scope.version}`.trim())}`]),
  ].join('\n');
}

/** Returns a line such as `Written by "shop" in tenant "prod"`, or none if the node recorded neither. */
function formatProvenance({ resource: { tenant, writer } }: DecodedSpan): string[] {
  const author = writer === undefined ? '' : ` by ${quoteName(writer)}`;
  const location = tenant === undefined ? '' : ` in tenant ${quoteName(tenant)}`;
  return author + location === '' ? [] : [`Written${author}${location}`];
}

const formatSection = (title: string, lines: readonly string[]): string[] =>
  lines.length === 0 ? [title] : [`${title}:`, ...lines];

function formatAttributes(attributes: DecodedSpan['attributes'], limit = maxAttributes): string[] {
  const lines = attributes.slice(0, limit).map(([key, value]) => {
    const maxLength = key === 'exception.stacktrace' || key === bodyKey ? maxLongValueLength : maxValueLength;
    return `  ${toSingleLine(key)} = ${truncateWithLength(formatValueAsJson(value), maxLength)}`;
  });
  return attributes.length > limit ? [...lines, `  … ${attributes.length - limit} more`] : lines;
}

// oxlint-disable-next-line no-restricted-globals -- Formats a given time; does not read the clock.
export const formatIsoTime = (ns: bigint): string => new Date(Number(ns / nsPerMs)).toISOString();

/** Collapses an untrusted string to one line of bounded length. */
export const toSingleLine = (text: string): string => truncateWithLength(text.replaceAll(/\s+/g, ' '), maxValueLength);
export const quoteName = (name: string): string => JSON.stringify(toSingleLine(name));
export const truncate = (text: string, maxLength: number): string =>
  text.length <= maxLength ? text : `${text.slice(0, maxLength)}…`;
export const truncateWithLength = (text: string, maxLength: number): string =>
  text.length <= maxLength ? text : `${text.slice(0, maxLength)}… (${text.length} characters)`;
