/** The spans that the peers benchmark stores, and the facts about them from which it derives the expected results. */
import { hourMs, minuteMs, nsPerMs } from '../../src/common/units.ts';
import { readFieldValues } from '../../src/otlp/encoded-fields.ts';
import { type AttributeValue, iterateSpans } from '../../src/otlp/read-trace.ts';
import { spanIdTag, traceIdTag } from '../../src/otlp/span-tags.ts';
import { sumBy } from '../harness/statistics.ts';
import { spansPerBatch } from '../load/load-messages.ts';
import { encodeExports, loadSpans, replayExports, type SourceSpan } from '../packs/dataset.ts';

/** The attributes that the queries use. */
export interface AttributeKeys {
  readonly method: string;
  readonly url: string;
  readonly status: string;
}

export interface SpanFacts {
  readonly traceId: string;
  /** Empty if the span lacks the attribute. */
  readonly method: string;
  readonly url: AttributeValue | undefined;
  readonly status: AttributeValue | undefined;
  readonly durationNs: number;
}

/** A range that contains every span. */
export interface TimeRange {
  readonly fromMs: number;
  readonly toMs: number;
}

export interface Workload {
  readonly keys: AttributeKeys;
  /** The exports of one pass, and their spans. */
  readonly bodies: readonly Buffer[];
  readonly spans: readonly SpanFacts[];
  readonly passCount: number;
  readonly bytesPerSpan: number;
  readonly range: TimeRange;
  /** Traces from all over the store. */
  readonly sampleTraces: readonly { readonly traceId: string; readonly spanCount: number }[];
}

const demoKeys: AttributeKeys = { method: 'http.method', url: 'http.url', status: 'http.status_code' };
const generatorKeys: AttributeKeys = { method: 'http.method', url: 'http.target', status: 'http.status' };
const minRangeMs = 6 * hourMs;
/** One trace is sampled from every this many exports. */
const sampleStride = 3;

export const selectAttributeKeys = (recording: string | null): AttributeKeys =>
  recording === null ? generatorKeys : demoKeys;

/** Stores differ in whether they count a resent span again, so only one span with each ID is kept. */
export function loadDistinctSpans(
  recording: string | null,
  maxSpans: number,
): { distinct: SourceSpan[]; loadedCount: number } {
  const loaded = loadSpans(recording, maxSpans);
  return {
    distinct: [...new Map(loaded.map((span) => [readSpanKey(span), span])).values()],
    loadedCount: loaded.length,
  };
}

/** Rounds `minSpans` up to a whole number of passes over the data set. */
export function createWorkload(recording: string | null, minSpans: number): Workload {
  const keys = selectAttributeKeys(recording);
  const { distinct: dataset, loadedCount } = loadDistinctSpans(recording, minSpans);
  const bodies = encodeExports(dataset, () => spansPerBatch);
  const spans: SpanFacts[] = [];
  let oldestMs = Infinity;
  for (const body of bodies)
    for (const span of iterateSpans(body)) {
      oldestMs = Math.min(oldestMs, Number(span.startTimeUnixNano / nsPerMs));
      const attributes = new Map(span.attributes);
      const method = attributes.get(keys.method);
      spans.push({
        traceId: span.traceId,
        method: typeof method === 'string' ? method : '',
        url: attributes.get(keys.url),
        status: attributes.get(keys.status),
        durationNs: Number(span.endTimeUnixNano - span.startTimeUnixNano),
      });
    }
  const passCount = Math.ceil(minSpans / loadedCount);
  const toMs = minuteMs * Math.ceil(Date.now() / minuteMs);
  const fromMs = Math.min(toMs - minRangeMs, minuteMs * Math.floor((oldestMs - 1_000 * passCount) / minuteMs));
  return {
    keys,
    bodies,
    spans,
    passCount,
    bytesPerSpan: sumBy(dataset, ({ bytes }) => bytes.length) / dataset.length,
    range: { fromMs, toMs },
    sampleTraces: sampleTraces(bodies, spans, passCount),
  };
}

const readSpanKey = ({ bytes }: SourceSpan): string =>
  Buffer.concat([...readFieldValues(bytes, traceIdTag), ...readFieldValues(bytes, spanIdTag)]).toString('latin1');

function sampleTraces(
  bodies: readonly Buffer[],
  spans: readonly SpanFacts[],
  passCount: number,
): Workload['sampleTraces'] {
  const getFirstTraceId = (body: Buffer): string => iterateSpans(body).next().value?.traceId ?? '';
  const spansByTrace = Map.groupBy(spans, ({ traceId }) => traceId);
  const sampled = bodies.filter((_, index) => index % sampleStride === 0);
  const spanCounts = sampled.map((body) => spansByTrace.get(getFirstTraceId(body))?.length ?? 0);
  return Array.from(replayExports(sampled, passCount), (body, index) => ({
    traceId: getFirstTraceId(body),
    spanCount: spanCounts[index % sampled.length] ?? 0,
  }));
}
