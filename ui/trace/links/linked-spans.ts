/**
 * Resolves span links between traces. Only the consumer of a message stores the link to its producer, so the reverse
 * direction requires a search.
 */
import type { TraceOverview } from '../../../src/common/api-types.ts';
import { parseGapHeaders } from '../../../src/common/gap-encoding.ts';
import { buildRequestPath, getJson, sendRequest } from '../../api.ts';
import { toMs, toNs } from '../../format.ts';

export interface LinkedSpan {
  readonly traceId: string;
  readonly spanId: string;
  /** Service and operation, or empty if unknown. */
  readonly name: string;
  /** Null if unknown. */
  readonly startMs: number | null;
}

/** Response of `GET /tempo/api/search`. */
interface TempoSearchResponse {
  readonly traces: readonly {
    readonly traceID: string;
    readonly spanSets?: readonly {
      readonly matched: number;
      readonly spans: readonly {
        readonly spanID: string;
        readonly name?: string;
        readonly startTimeUnixNano: string;
        readonly attributes?: readonly { readonly key: string; readonly value: { readonly stringValue?: string } }[];
      }[];
    }[];
  }[];
}

const maxResults = 20;

interface LinkQuery {
  readonly traceId: string;
  readonly spanId: string;
  /** The time range to search, in ms since the epoch. */
  readonly fromMs: number;
  readonly toMs: number;
}

interface IncomingLinks {
  readonly spans: readonly LinkedSpan[];
  /** Whether spans may be missing, because the search timed out or reached a limit. */
  readonly isPartial: boolean;
}

/** Returns the spans that link to the given span, earliest first. */
export async function fetchIncomingLinks(query: LinkQuery, signal: AbortSignal): Promise<IncomingLinks> {
  const { traceId, spanId, fromMs, toMs: endMs } = query;
  const q = `{ link:traceID = "${traceId}" && link:spanID = "${spanId}" } | select(name, resource.service.name)`;
  const timeRange = { start: toNs(fromMs), end: toNs(endMs) };
  const path = buildRequestPath('/tempo/api/search', { q, ...timeRange, limit: maxResults });
  const response = await sendRequest(path, { signal });
  const { traces } = (await response.json()) as TempoSearchResponse;
  const isPartial =
    parseGapHeaders(response.headers).length > 0 ||
    traces.length >= maxResults ||
    traces.some(({ spanSets = [] }) => spanSets.some(({ matched, spans }) => matched > spans.length));
  const linkedSpans = traces
    .flatMap(({ traceID, spanSets = [] }) =>
      spanSets.flatMap(({ spans }) =>
        spans.map(({ spanID, name = '', startTimeUnixNano, attributes = [] }) => {
          const service = attributes.find(({ key }) => key === 'service.name')?.value.stringValue ?? '';
          return {
            traceId: traceID,
            spanId: spanID,
            name: `${service} ${name}`.trim(),
            startMs: toMs(startTimeUnixNano),
          };
        }),
      ),
    )
    .toSorted((a, b) => a.startMs - b.startMs);
  return { spans: linkedSpans, isPartial };
}

/** Looks up the root operation and start time of a linked span's trace, which serve as the link's label. */
export async function resolveLink(
  link: Pick<LinkedSpan, 'traceId' | 'spanId'>,
  signal: AbortSignal,
): Promise<LinkedSpan> {
  const parameters = { q: `trace:${link.traceId}`, limit: 1 };
  const { traces } = await getJson<{ traces: readonly TraceOverview[] }>('/api/v1/traces', parameters, signal);
  const [trace] = traces;
  const root = trace?.root;
  return {
    traceId: link.traceId,
    spanId: link.spanId,
    name: root == null ? '' : `${root.service} ${root.name}`,
    startMs: trace === undefined ? null : toMs(trace.startNs),
  };
}
