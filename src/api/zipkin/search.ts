/**
 * Zipkin's searches, translated into Quorate's conditions. In Zipkin each criterion can hold on another span, and if the
 * search names a service, on another span of that service.
 */
import { badRequest } from '../../common/errors.ts';
import { dayMs, nsPerMs, nsPerUs } from '../../common/units.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { SpanCondition, StringTest, TraceCondition } from '../../query/language/query.ts';
import type { TimeRangeNs } from '../../query/time-range.ts';
import type { TraceReads } from '../../service/trace-store.ts';
import { anySpan, checked } from '../jaeger/search.ts';
import { searchUnpaged, type UnpagedSearchResult } from '../query/unpaged-search.ts';
import type { Listings } from '../query/listings.ts';
import { type RawParameters, getPositiveParameter, getStringParameter } from '../query/parameters.ts';
import { annotationText } from './show-spans.ts';

export interface ZipkinSearch {
  readonly traces: TraceCondition;
  readonly time: TimeRangeNs;
  readonly limit: number;
}

const limitDefault = 10;
const spansPerStep = 256;
const latest = 1n << 64n;
const clocksNs = 60_000n * nsPerMs;

/** `listings` has the names as they are stored: Zipkin's are all in lower case. */
export async function parseSearch(query: RawParameters, nowMs: number, listings: Listings): Promise<ZipkinSearch> {
  const [minUs, maxUs] = [getPositiveParameter(query, 'minDuration'), getPositiveParameter(query, 'maxDuration')];
  if (maxUs !== null && minUs === null) throw badRequest('maxDuration works only together with minDuration: give both');
  if (minUs !== null && maxUs !== null && maxUs < minUs) throw badRequest('maxDuration must not be below minDuration');
  const endMs = getPositiveParameter(query, 'endTs') ?? Math.floor(nowMs);
  const fromMs = Math.max(0, endMs - (getPositiveParameter(query, 'lookback') ?? dayMs));
  const limit = getPositiveParameter(query, 'limit') ?? limitDefault;
  const duration: SpanCondition[] = [
    ...(minUs === null ? [] : [{ kind: 'duration', compare: '>=', ns: BigInt(minUs) * nsPerUs } as const]),
    ...(maxUs === null ? [] : [{ kind: 'duration', compare: '<=', ns: BigInt(maxUs) * nsPerUs } as const]),
  ];
  const [service, name, remote] = ['serviceName', 'spanName', 'remoteServiceName'].map((one) => chosenIn(query, one));
  const wanted: SpanCondition[] = [
    ...(name == null ? [] : [{ kind: 'operation', test: inAnyCase(name) } as const]),
    ...(remote == null ? [] : [{ kind: 'attribute', key: 'peer.service', test: inAnyCase(remote) } as const]),
    ...(duration.length === 0 ? [] : [{ kind: 'and', of: duration } as const]),
    ...tagsIn(query),
  ];
  const ofService = service == null ? [] : [await spelled(service, listings)];
  const some = (spans: readonly SpanCondition[]): TraceCondition => ({
    kind: 'some',
    spans: { kind: 'and', of: spans },
  });
  return {
    traces:
      wanted.length < 2
        ? some([...ofService, ...wanted])
        : { kind: 'and', of: wanted.map((one) => some([...ofService, one])) },
    // Zipkin compares whole microseconds.
    time: { fromNs: BigInt(fromMs) * nsPerMs, toNs: BigInt(endMs) * nsPerMs + nsPerUs - 1n },
    limit,
  };
}

/** In Zipkin a trace is as old as its first root, or as its earliest span if it has none. */
export function findTraces(
  searches: Pick<TraceReads['searches'], 'withSearchView'>,
  search: ZipkinSearch,
): Promise<UnpagedSearchResult> {
  const { fromNs, toNs } = search.time;
  // The clock of a service can be behind, so that its spans start before the root.
  const time = { fromNs: fromNs > clocksNs ? fromNs - clocksNs : 0n, toNs };
  return searchUnpaged(searches, { ...search, time }, function* (_, spans) {
    const fields = new SpanFields();
    let [root, first] = [latest, latest];
    for (const [at, { bytes, start, end }] of spans.entries()) {
      if (at % spansPerStep === 0) yield;
      fields.read(bytes, start, end);
      if (fields.startNs < first) first = fields.startNs;
      if (fields.isRoot(bytes) && fields.startNs < root) root = fields.startNs;
    }
    const startNs = root === latest ? first : root;
    return startNs >= fromNs && startNs <= toNs;
  });
}

/** `all` means that nothing is chosen, except for a service: there it is a name like any other. */
function chosenIn(query: RawParameters, name: string): string | null {
  const text = getStringParameter(query, name)?.toLowerCase() ?? null;
  return text === 'all' && name !== 'serviceName' ? null : text;
}

/** The index knows services by their exact names. */
async function spelled(service: string, listings: Listings): Promise<SpanCondition> {
  const stored = (await listings.services()).filter((name) => name.toLowerCase() === service);
  return {
    kind: 'or',
    of: [...new Set([service, ...stored])].map((text) => ({ kind: 'service', test: { kind: 'equals', text } })),
  };
}

const inAnyCase = (text: string): Extract<StringTest, { kind: 'pattern' }> => ({
  kind: 'pattern',
  pattern: `(?i)^${text.replaceAll(/[\\^$.+*?()[\]{}|]/g, String.raw`\$&`)}$`,
});

/** `error and http.method=GET`: a word alone is the name of a tag, or an annotation. */
function tagsIn(query: RawParameters): SpanCondition[] {
  const terms = getStringParameter(query, 'annotationQuery')?.split(' and ') ?? [];
  return terms
    .map((term) => term.trim())
    .filter((term) => term !== '')
    .map((term) => {
      const at = term.indexOf('=');
      const [key, text] = at === -1 ? [term, null] : [term.slice(0, at).trim(), term.slice(at + 1).trim()];
      const attribute: SpanCondition = {
        kind: 'attribute',
        key,
        test: text === null ? { kind: 'exists' } : { kind: 'equals', text, isString: false },
      };
      const status = statusOf(key, text);
      if (status !== null) return { kind: 'or', of: [attribute, { kind: 'status', value: status }] };
      return text === null ? { kind: 'or', of: [attribute, hasAnnotation(key)] } : attribute;
    });
}

/** The index does not know annotations, so the search reads spans whole. */
const hasAnnotation = (value: string): SpanCondition =>
  checked(anySpan, ({ events }) => events.some((event) => event.name === value || annotationText(event) === value));

/** Zipkin shows the status of a span as tags; null: this tag is none of them. */
function statusOf(key: string, text: string | null): number | null {
  if (key === 'error' && (text === null || text === 'true')) return 2;
  if (key !== 'otel.status_code' || text === null) return null;
  // The Collector writes STATUS_CODE_ERROR.
  const status = ['', 'OK', 'ERROR'].indexOf(text.replace('STATUS_CODE_', ''));
  return status > 0 ? status : null;
}
