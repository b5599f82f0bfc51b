/**
 * Compares Quorate's handwritten protobuf walker with protobufjs. Either both must reject a request, or both must find
 * the same spans in the same order, with the same IDs, times, resources and scopes. The walker must reject exactly the
 * spans that exceed a limit or have an invalid ID. The permitted differences are listed here, and any other is a
 * finding.
 */
import { limits } from '../../../src/common/limits.ts';
import { noSpanLimits, type SpanLimits } from '../../../src/otlp/span-limits.ts';
import { walkExportSync, type WalkedExport } from '../../../src/otlp/walk.ts';
import { WireError } from '../../../src/otlp/wire.ts';
import { generateExport } from '../generate-export.ts';
import { mutateWire, reduceWire } from '../mutate-wire.ts';
import {
  decodeTraces,
  listReferenceSpans,
  tracesType,
  type ReferenceSpan,
  type TracesData,
} from '../reference-export.ts';
import { hasDeepGroup, hasWrongWireType } from '../reference-schema.ts';
import { findViolations, isReasonJustified } from '../span-violations.ts';
import { encodeStoredSpans } from '../stored-spans.ts';
import type { Finding, Target, Verdict } from '../target.ts';

/**
 * Cases that Quorate rejects but protobufjs accepts: the error message, and an independent check that the error is
 * justified.
 */
const strictChecks: readonly {
  readonly name: string;
  readonly messagePattern: RegExp;
  isConfirmed(request: Uint8Array, traces: TracesData, spanLimits: SpanLimits): boolean;
}[] = [
  {
    // Protobuf treats the field as unknown, but the OpenTelemetry Collector also rejects it.
    name: 'strict: wrong wire type',
    messagePattern: /has unexpected wire type \d/,
    isConfirmed: (_request, traces) => hasWrongWireType(tracesType, traces),
  },
  {
    // protobufjs drops the bits above 64, and skips varints of any length.
    name: 'strict: varint over 64 bits',
    messagePattern: /varint exceeds 64 bits/,
    isConfirmed: hasLongVarint,
  },
  {
    // The recursion limit of protobufjs is raised in reference-schema.ts.
    name: 'strict: groups too deep',
    messagePattern: /group nesting exceeds 100/,
    isConfirmed: (_request, traces) => hasDeepGroup(tracesType, traces, 100),
  },
  {
    name: 'strict: too many resources and scopes',
    messagePattern: /the request has more than \d+ resources and scopes/,
    isConfirmed: (_request, { resourceSpans }, { spansPerRequestMax }) => {
      const scopes = resourceSpans.reduce((sum, { scopeSpans }) => sum + scopeSpans.length, 0);
      return resourceSpans.length + scopes > 2 * spansPerRequestMax;
    },
  },
];

const malformedRejectedSpan = 'malformed data in a span that a limit rejects';
/** Every permitted difference between the two decoders. */
export const knownDifferences: readonly string[] = [...strictChecks.map(({ name }) => name), malformedRejectedSpan];

/** Limits that are low enough for small inputs to exceed. */
const tightLimits: SpanLimits = {
  spanBytesMax: 300,
  anyValueDepthMax: 2,
  attributesMax: 2,
  eventsMax: 1,
  linksMax: 1,
  fieldsMax: limits.fieldsMax,
  keyBytesMax: 127,
  valueBytesMax: 127,
  sharedRatioMax: limits.sharedRatioMax,
  spansPerRequestMax: 3,
};

/** The field limit is low enough to stop the walker in the middle of most spans. */
const lowFieldLimits: SpanLimits = { ...limits, fieldsMax: 12 };

export const wireTarget: Target = {
  name: 'wire',
  generate: generateExport,
  mutate: mutateWire,
  reduce: reduceWire,
  check(request) {
    const traces = decodeTraces(request);
    const spans = traces === null ? [] : listReferenceSpans(request, traces);
    const verdict = checkWithLimits(limits, request, traces, spans);
    // The choice of limits depends only on the input, so that a finding is reproducible.
    if (verdict.finding !== null || request.length % 3 > 0) return verdict;
    const tight = checkWithLimits(request.length % 2 === 0 ? tightLimits : lowFieldLimits, request, traces, spans);
    const outcome = verdict.outcome === 'accepted' ? tight.outcome : verdict.outcome;
    return { outcome, signature: `${verdict.signature} ${tight.signature}`, finding: tight.finding };
  },
};

function checkWithLimits(
  spanLimits: SpanLimits,
  request: Uint8Array,
  traces: TracesData | null,
  spans: readonly ReferenceSpan[],
): Verdict {
  const walked = tryWalk(request, spanLimits);
  const sizeClass = 32 - Math.clz32(request.length);
  if (walked instanceof WireError) {
    const relativeOffset = Math.floor((8 * walked.offset) / (request.length + 1));
    const signature = `${maskNumbers(walked.message)} ${sizeClass} ${relativeOffset} ${request[walked.offset]}`;
    if (traces === null) return { outcome: 'rejected', signature, finding: null };
    const strictCheck = strictChecks.find(({ messagePattern }) => messagePattern.test(walked.message));
    if (strictCheck?.isConfirmed(request, traces, spanLimits))
      return { outcome: strictCheck.name, signature, finding: null };
    const kind = `rejected only by the walker: ${maskNumbers(walked.message)}`;
    return { outcome: 'finding', signature, finding: { kind, detail: walked.message } };
  }
  const { spanCount, rejected, scopes } = walked;
  const signature = `${Math.min(spanCount, 6)} ${Math.min(rejected.count, 4)} ${Math.min(scopes.length, 4)} ${sizeClass} ${[...rejected.countsByReason.keys()].join(' ')}`;
  if (traces !== null)
    return { outcome: 'accepted', signature, finding: compareSpans(request, walked, spans, spanLimits) };
  // The walker stops examining a span once it exceeds a limit. The malformed data must be in that unexamined part, and
  // not in any stored span.
  const failsWithoutLimits = tryWalk(request, noSpanLimits) instanceof WireError;
  if (failsWithoutLimits && decodeTraces(encodeStoredSpans(request, walked)) !== null)
    return { outcome: malformedRejectedSpan, signature, finding: null };
  return {
    outcome: 'finding',
    signature,
    finding: { kind: 'accepted only by the walker', detail: JSON.stringify(rejected) },
  };
}

function tryWalk(request: Uint8Array, spanLimits: SpanLimits): WalkedExport | WireError {
  try {
    return walkExportSync(request, spanLimits);
  } catch (error) {
    if (error instanceof WireError) return error;
    throw error;
  }
}

function maskNumbers(message: string): string {
  return message.replaceAll(/\d+/g, 'n');
}

/**
 * Returns whether the bytes contain a varint that overflows 64 bits: nine continuation bytes followed by a byte greater
 * than 1.
 */
function hasLongVarint(request: Uint8Array): boolean {
  let continuationBytes = 0;
  for (const byte of request) {
    if (continuationBytes >= 9 && byte > 1) return true;
    continuationBytes = byte >= 0x80 ? continuationBytes + 1 : 0;
  }
  return false;
}

/** Returns the first difference between the walker and the reference, or null if they agree. */
function compareSpans(
  request: Uint8Array,
  walked: WalkedExport,
  expected: readonly ReferenceSpan[],
  spanLimits: SpanLimits,
): Finding | null {
  const { spanCount, rejected, spans } = walked;
  if (spanCount + rejected.count !== expected.length)
    return { kind: 'span count mismatch', detail: `${spanCount} + ${rejected.count}, not ${expected.length}` };
  const countByReason = [...rejected.countsByReason.values()].reduce((sum, count) => sum + count, 0);
  if (countByReason !== rejected.count)
    return { kind: 'rejection count mismatch', detail: `${countByReason}, not ${rejected.count}` };
  let row = 0;
  for (const [position, span] of expected.entries()) {
    const violations = findViolations(span, spanLimits, position);
    if (row < spanCount && spans.start[row] === span.start) {
      if (violations.certain.length > 0)
        return { kind: 'invalid span accepted', detail: `span ${position}: ${violations.certain.join(', ')}` };
      const mismatched = findMismatchedColumn(request, walked, row, span);
      if (mismatched !== null) return { kind: `${mismatched} mismatch`, detail: `span ${position}` };
      row += 1;
    } else {
      const reason = rejected.firstMessage ?? '';
      if (violations.certain.length === 0 && violations.possible.length === 0)
        return { kind: 'valid span rejected', detail: `span ${position} (the first is ${reason})` };
      const isFirst = row === position;
      if (isFirst && !(reason.startsWith(`span ${position}: `) && isReasonJustified(reason, violations)))
        return { kind: 'wrong rejection reason', detail: `span ${position}: ${reason}` };
    }
  }
  return row === spanCount ? null : { kind: 'span range mismatch', detail: `row ${row} starts at ${spans.start[row]}` };
}

/** Returns the name of the first column in which `row` differs from the reference span, or null. */
function findMismatchedColumn(
  request: Uint8Array,
  walked: WalkedExport,
  row: number,
  span: ReferenceSpan,
): string | null {
  const { spans, scopes } = walked;
  const { content } = span;
  const scope = scopes[spans.scope[row] ?? -1];
  if (spans.end[row] !== span.end) return 'span end offset';
  if (!hasBytesAt(request, spans.traceIdOffset[row], content.traceId)) return 'trace ID';
  if (!hasBytesAt(request, spans.spanIdOffset[row], content.spanId)) return 'span ID';
  const { startTimeUnixNano: start, endTimeUnixNano: end } = content;
  if (spans.startTimeHigh[row] !== start.high >>> 0 || spans.startTimeLow[row] !== start.low >>> 0) return 'start time';
  if (spans.endTimeHigh[row] !== end.high >>> 0 || spans.endTimeLow[row] !== end.low >>> 0) return 'end time';
  if (scope === undefined || !hasBytesAt(scope.resourceBytes, 0, span.scope.resourceBytes)) return 'resource';
  if (scope.resourceBytes.length !== span.scope.resourceBytes.length) return 'resource';
  if (!hasBytesAt(scope.scopeBytes, 0, span.scope.scopeBytes)) return 'scope';
  return scope.scopeBytes.length === span.scope.scopeBytes.length ? null : 'scope';
}

function hasBytesAt(bytes: Uint8Array, offset: number | undefined, expected: Uint8Array): boolean {
  if (offset === undefined) return false;
  for (let index = 0; index < expected.length; index += 1) if (bytes[offset + index] !== expected[index]) return false;
  return true;
}
