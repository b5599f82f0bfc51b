/**
 * Links between spans of different traces: who took a message links to who sent it. A link stands only on the span that took it, so
 * the way back is a search.
 */
import type { FoundTrace } from '../../../src/common/http-answers.ts';
import { getJson } from '../../api.ts';
import { toMs, toNs } from '../../format.ts';

export interface LinkedSpan {
  readonly traceId: string;
  readonly spanId: string;
  /** Service and operation. Empty: nobody knows. */
  readonly name: string;
  /** null: nobody knows. */
  readonly startMs: number | null;
}

/** Of `GET /tempo/api/search`. */
interface Found {
  readonly traces: readonly {
    readonly traceID: string;
    readonly spanSets?: readonly {
      readonly spans: readonly {
        readonly spanID: string;
        readonly name?: string;
        readonly startTimeUnixNano: string;
        readonly attributes?: readonly { readonly key: string; readonly value: { readonly stringValue?: string } }[];
      }[];
    }[];
  }[];
}

const most = 20;

interface Wanted {
  readonly traceId: string;
  readonly spanId: string;
  /** The time to search, in ms since 1970. */
  readonly fromMs: number;
  readonly toMs: number;
}

/** The spans that link to this one, the earliest first. */
export async function spansLinkingTo(wanted: Wanted, stop: AbortSignal): Promise<LinkedSpan[]> {
  const { traceId, spanId, fromMs, toMs: untilMs } = wanted;
  const q = `{ link:traceID = "${traceId}" && link:spanID = "${spanId}" } | select(name, resource.service.name)`;
  const time = { start: toNs(fromMs), end: toNs(untilMs) };
  const { traces } = await getJson<Found>('/tempo/api/search', { q, ...time, limit: most }, stop);
  return traces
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
}

/** What the span of a link belongs to: the root of its trace. */
export async function nameOfLinked(
  link: Pick<LinkedSpan, 'traceId' | 'spanId'>,
  stop: AbortSignal,
): Promise<LinkedSpan> {
  const asked = { q: `trace:${link.traceId}`, from: 0, limit: 1 };
  const { traces } = await getJson<{ traces: readonly FoundTrace[] }>('/api/v1/traces', asked, stop);
  const [found] = traces;
  const root = found?.root;
  return {
    traceId: link.traceId,
    spanId: link.spanId,
    name: root == null ? '' : `${root.service} ${root.name}`,
    startMs: found === undefined ? null : toMs(found.startNs),
  };
}
