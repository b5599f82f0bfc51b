/**
 * Encodes stored spans as Zipkin JSON: string tags, times in microseconds, and lowercase names. Span IDs shared by a
 * client and a server span are kept.
 */
import { spanKind, statusCode } from '../../otlp/constants.ts';
import { nsPerUs } from '../../common/units.ts';
import { type AttributeValue, type DecodedEvent, type DecodedSpan, iterateSpans } from '../../otlp/read-trace.ts';
import { formatAttributeValue, formatValueAsJson } from '../../otlp/format-value.ts';
import { shortenTraceId } from '../jaeger/trace-id.ts';
import { zipkinKinds } from './translate-spans.ts';

const kindNames = new Map<number, string>(Object.entries(zipkinKinds).map(([name, kind]) => [kind, name]));
const statusNames = ['', 'OK', 'ERROR'] as const;

/** Attributes that map to fields of a Zipkin endpoint. Where several keys are listed, the first one present is used. */
const endpointKeys = {
  local: { service: [], ip: ['net.host.ip'], port: ['net.host.port'] },
  remote: {
    service: ['peer.service'],
    ip: ['net.peer.ip', 'network.peer.address'],
    port: ['net.peer.port', 'network.peer.port'],
  },
} as const;

/** Yields the JSON of each span in a page of TracesData bytes. */
export function* encodeZipkinSpans(page: Uint8Array): Generator<string, void, void> {
  for (const span of iterateSpans(page)) yield JSON.stringify(toZipkinSpan(span));
}

function toZipkinSpan(span: DecodedSpan): object {
  const { traceId, spanId, parentSpanId, name, kind, resource, events } = span;
  const attributes = new Map(span.attributes);
  const extractFlag = (key: string): boolean => attributes.get(key) === true && attributes.delete(key);
  const [isShared, isDebug] = [extractFlag('zipkin.shared'), extractFlag('zipkin.debug')];
  const startUs = Number(span.startTimeUnixNano / nsPerUs);
  const durationUs = Math.round(Number(span.endTimeUnixNano - span.startTimeUnixNano) / Number(nsPerUs));
  const localEndpoint = { serviceName: resource.serviceName.toLowerCase(), ...extractEndpoint(attributes, 'local') };
  const remoteEndpoint = extractEndpoint(attributes, 'remote');
  const tags = buildTags(span, attributes);
  return {
    traceId: shortenTraceId(traceId),
    parentId: parentSpanId === '' ? undefined : parentSpanId,
    id: spanId,
    kind: kindNames.get(kind),
    name: name === '' ? undefined : name.toLowerCase(),
    // Zipkin does not distinguish 0 from unset.
    timestamp: startUs === 0 ? undefined : startUs,
    duration: durationUs > 0 ? durationUs : undefined,
    localEndpoint: Object.values(localEndpoint).every((field) => field === '') ? undefined : localEndpoint,
    remoteEndpoint: Object.keys(remoteEndpoint).length === 0 ? undefined : remoteEndpoint,
    annotations:
      events.length === 0
        ? undefined
        : events.map((event) => ({
            timestamp: Number(event.timeUnixNano / nsPerUs),
            value: formatAnnotation(event),
          })),
    tags: Object.keys(tags).length === 0 ? undefined : tags,
    debug: isDebug || undefined,
    shared: isShared || undefined,
  };
}

export const formatAnnotation = ({ name, attributes, droppedAttributesCount: droppedCount }: DecodedEvent): string =>
  attributes.length === 0 ? name : `${name}|${formatValueAsJson(new Map(attributes))}|${droppedCount}`;

function buildTags(
  { resource, scope, kind, status }: DecodedSpan,
  attributes: ReadonlyMap<string, AttributeValue>,
): Record<string, string> {
  const fieldTags = {
    'otel.scope.name': scope.name,
    'otel.scope.version': scope.version,
    'otel.status_code': statusNames[status.code] ?? '',
    'otel.status_description': status.message,
    'span.kind': kind === spanKind.internal ? 'internal' : '',
    error: status.code === statusCode.error ? 'true' : '',
  };
  // Assigning to a plain object would drop a key named `__proto__`.
  const tags = new Map<string, string>();
  const add = (entries: Iterable<readonly [string, AttributeValue]>): void => {
    for (const [key, value] of entries) tags.set(key, formatAttributeValue(value));
  };
  add(resource.attributes.filter(([key]) => key !== 'service.name'));
  add(scope.attributes);
  add(Object.entries(fieldTags).filter(([, text]) => text !== ''));
  add(attributes);
  return Object.fromEntries(tags);
}

/** Builds an endpoint, and removes the attributes that it used from `attributes`. */
function extractEndpoint(
  attributes: Map<string, AttributeValue>,
  side: keyof typeof endpointKeys,
): Record<string, string | number> {
  const keys = endpointKeys[side];
  const extractFirst = (names: readonly string[]): AttributeValue => {
    const name = names.find((key) => attributes.has(key)) ?? '';
    const value = attributes.get(name) ?? null;
    attributes.delete(name);
    return value;
  };
  const service = formatAttributeValue(extractFirst(keys.service));
  const ip = formatAttributeValue(extractFirst(keys.ip));
  const port = Number(formatAttributeValue(extractFirst(keys.port)));
  return {
    ...(service === '' ? {} : { serviceName: service.toLowerCase() }),
    ...(ip === '' ? {} : { [ip.includes(':') ? 'ipv6' : 'ipv4']: ip }),
    ...(port > 0 ? { port } : {}),
  };
}
