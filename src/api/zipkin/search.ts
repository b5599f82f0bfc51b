/**
 * Translates Zipkin searches into Quorate conditions. In Zipkin, each criterion may be met by a different span. If the
 * search names a service, all those spans must belong to it.
 */
import { badRequest } from '../../common/errors.ts';
import { dayMs, nsPerMs, nsPerUs } from '../../common/units.ts';
import { statusCode } from '../../otlp/constants.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { SpanCondition, StringTest, TraceCondition } from '../../query/language/query.ts';
import type { TimeRangeNs } from '../../query/time/time-range.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import { findFullTraces, type FoundTraces } from '../query/found-traces.ts';
import { matchEvent } from '../query/span-predicates.ts';
import type { ListingService } from '../query/listings.ts';
import { type RawParameters, getPositiveParameter, getStringParameter } from '../parameters/parameters.ts';
import { formatAnnotation } from './encode-spans.ts';

export interface ZipkinSearch {
  readonly traces: TraceCondition;
  readonly time: TimeRangeNs;
  /** False if the start of `time` is a default. */
  readonly hasStart: boolean;
  readonly limit: number;
}

const defaultLimit = 10;
const spansPerYield = 256;
const endOfTimeNs = 1n << 64n;
const maxClockSkewNs = 60_000n * nsPerMs;

/** Zipkin lowercases all names, so `listings` is used to find the stored spellings of the service name. */
export async function parseZipkinSearch(
  query: RawParameters,
  nowMs: number,
  listings: ListingService,
): Promise<ZipkinSearch> {
  const [minUs, maxUs] = [getPositiveParameter(query, 'minDuration'), getPositiveParameter(query, 'maxDuration')];
  if (maxUs !== null && minUs === null) throw badRequest('maxDuration requires minDuration');
  if (minUs !== null && maxUs !== null && maxUs < minUs)
    throw badRequest('maxDuration must not be less than minDuration');
  const endMs = getPositiveParameter(query, 'endTs') ?? Math.floor(nowMs);
  const fromMs = Math.max(0, endMs - (getPositiveParameter(query, 'lookback') ?? dayMs));
  const limit = getPositiveParameter(query, 'limit') ?? defaultLimit;
  const durationConditions: SpanCondition[] = [
    ...(minUs === null ? [] : [{ kind: 'duration', operator: '>=', ns: BigInt(minUs) * nsPerUs } as const]),
    ...(maxUs === null ? [] : [{ kind: 'duration', operator: '<=', ns: BigInt(maxUs) * nsPerUs } as const]),
  ];
  const [service, spanName, remoteService] = ['serviceName', 'spanName', 'remoteServiceName'].map((key) =>
    parseNameFilter(query, key),
  );
  const criteria: SpanCondition[] = [
    ...(spanName == null ? [] : [{ kind: 'operation', test: buildCaseInsensitiveTest(spanName) } as const]),
    ...(remoteService == null
      ? []
      : [{ kind: 'attribute', key: 'peer.service', test: buildCaseInsensitiveTest(remoteService) } as const]),
    ...(durationConditions.length === 0 ? [] : [{ kind: 'and', operands: durationConditions } as const]),
    ...parseAnnotationQuery(query),
  ];
  const serviceConditions = service == null ? [] : [await buildServiceCondition(service, listings)];
  const requireSomeSpan = (spans: readonly SpanCondition[]): TraceCondition => ({
    kind: 'some',
    spans: { kind: 'and', operands: spans },
  });
  return {
    traces:
      criteria.length < 2
        ? requireSomeSpan([...serviceConditions, ...criteria])
        : { kind: 'and', operands: criteria.map((criterion) => requireSomeSpan([...serviceConditions, criterion])) },
    // Zipkin compares times at microsecond precision.
    time: { fromNs: BigInt(fromMs) * nsPerMs, toNs: BigInt(endMs) * nsPerMs + nsPerUs - 1n },
    hasStart: ['lookback', 'endTs'].some((name) => getPositiveParameter(query, name) !== null),
    limit,
  };
}

/** As in Zipkin, the time range applies to a trace's earliest root span, or to its earliest span if it has no root. */
export function findZipkinTraces(reads: TraceReadApi, search: ZipkinSearch): Promise<FoundTraces> {
  const { fromNs, toNs } = search.time;
  // Widen the range for clock skew: spans of a service whose clock is behind can start before the root.
  const time = { fromNs: fromNs > maxClockSkewNs ? fromNs - maxClockSkewNs : 0n, toNs };
  return findFullTraces(reads, { ...search, time }, function* (_, spans) {
    const fields = new SpanFields();
    let [rootStartNs, earliestStartNs] = [endOfTimeNs, endOfTimeNs];
    for (const [index, { bytes, start, end }] of spans.entries()) {
      if (index % spansPerYield === 0) yield;
      fields.read(bytes, start, end);
      if (fields.startNs < earliestStartNs) earliestStartNs = fields.startNs;
      if (fields.isRoot(bytes) && fields.startNs < rootStartNs) rootStartNs = fields.startNs;
    }
    const startNs = rootStartNs === endOfTimeNs ? earliestStartNs : rootStartNs;
    return startNs >= fromNs && startNs <= toNs;
  });
}

/** Returns a name filter in lowercase, or null if there is none. `all` means no filter, except as a service name. */
function parseNameFilter(query: RawParameters, name: string): string | null {
  const text = getStringParameter(query, name)?.toLowerCase() ?? null;
  return text === 'all' && name !== 'serviceName' ? null : text;
}

/** Returns the stored service names that equal `service`, ignoring case. */
export const findStoredServiceNames = async (service: string, listings: ListingService): Promise<string[]> =>
  (await listings.listServices()).filter((name) => name.toLowerCase() === service.toLowerCase());

/** Matches every stored spelling of the service name, because the trace index is case-sensitive. */
async function buildServiceCondition(service: string, listings: ListingService): Promise<SpanCondition> {
  const storedNames = await findStoredServiceNames(service, listings);
  // The listing lacks a service that has only archived spans.
  if (storedNames.length === 0) return { kind: 'service', test: buildCaseInsensitiveTest(service) };
  return {
    kind: 'or',
    operands: [...new Set([service, ...storedNames])].map((text) => ({
      kind: 'service',
      test: { kind: 'equals', text },
    })),
  };
}

const buildCaseInsensitiveTest = (text: string): Extract<StringTest, { kind: 'pattern' }> => ({
  kind: 'pattern',
  pattern: `(?i)^${text.replaceAll(/[\\^$.+*?()[\]{}|]/g, String.raw`\$&`)}$`,
});

/** Parses an `annotationQuery` such as `error and http.method=GET`. A bare word matches a tag name or an annotation. */
function parseAnnotationQuery(query: RawParameters): SpanCondition[] {
  const terms = getStringParameter(query, 'annotationQuery')?.split(' and ') ?? [];
  return terms
    .map((term) => term.trim())
    .filter((term) => term !== '')
    .map((term) => {
      const equalsIndex = term.indexOf('=');
      const [key, text] =
        equalsIndex === -1 ? [term, null] : [term.slice(0, equalsIndex).trim(), term.slice(equalsIndex + 1).trim()];
      const attribute: SpanCondition = {
        kind: 'attribute',
        key,
        test: text === null ? { kind: 'exists' } : { kind: 'equals', text, isString: false },
      };
      const status = parseStatusTag(key, text);
      if (status !== null) return { kind: 'or', operands: [attribute, { kind: 'status', value: status }] };
      return text === null ? { kind: 'or', operands: [attribute, buildAnnotationCondition(key)] } : attribute;
    });
}

/** An annotation is the name of an event, followed by `|{` and its attributes if it has any. A name can contain `|{`. */
function buildAnnotationCondition(value: string): SpanCondition {
  const names = [value, ...Array.from(value.matchAll(/\|\{/g), ({ index }) => value.slice(0, index))];
  return matchEvent(names, (event) => event.name === value || formatAnnotation(event) === value);
}

/** Zipkin presents a span's status as tags. Returns the status code that the tag denotes, or null. */
function parseStatusTag(key: string, text: string | null): number | null {
  if (key === 'error' && (text === null || text === 'true')) return statusCode.error;
  if (key !== 'otel.status_code' || text === null) return null;
  // The OpenTelemetry Collector writes STATUS_CODE_ERROR.
  const status = ['', 'OK', 'ERROR'].indexOf(text.replace('STATUS_CODE_', ''));
  return status > 0 ? status : null;
}
