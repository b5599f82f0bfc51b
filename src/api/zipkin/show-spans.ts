/** Writes stored spans as Zipkin's: tags of text, times in us, names in lower case. Shared span ids stay shared. */
import { statusCode } from '../../otlp/constants.ts';
import { nsPerUs } from '../../common/units.ts';
import { type AttributeValue, type DecodedEvent, type DecodedSpan, iterateSpans } from '../../otlp/read-trace.ts';
import { formatAttributeValue, formatValueAsJson } from '../../otlp/format-value.ts';
import { shortTraceId } from '../jaeger/v1-trace.ts';
import { zipkinKinds } from './take-spans.ts';

const kindNames = new Map<number, string>(Object.entries(zipkinKinds).map(([name, kind]) => [kind, name]));
const internal = 1;
const statusNames = ['', 'OK', 'ERROR'] as const;

/** Attributes that Zipkin has fields for. The name of another service can come from either attribute. */
const endpointKeys = {
  local: { service: [], ip: ['net.host.ip'], port: ['net.host.port'] },
  remote: {
    service: ['peer.service'],
    ip: ['net.peer.ip', 'network.peer.address'],
    port: ['net.peer.port', 'network.peer.port'],
  },
} as const;

/** The spans of TracesData bytes as JSON, one by one. */
export function* writingSpans(page: Uint8Array): Generator<string, void, void> {
  for (const span of iterateSpans(page)) yield JSON.stringify(zipkinSpan(span));
}

function zipkinSpan(span: DecodedSpan): object {
  const { traceId, spanId, parentSpanId, name, kind, resource, events } = span;
  const attributes = new Map(span.attributes);
  const flag = (key: string): boolean => attributes.get(key) === true && attributes.delete(key);
  const [shared, debug] = [flag('zipkin.shared'), flag('zipkin.debug')];
  const startUs = Number(span.startTimeUnixNano / nsPerUs);
  const durationUs = Math.round(Number(span.endTimeUnixNano - span.startTimeUnixNano) / Number(nsPerUs));
  const local = { serviceName: resource.serviceName.toLowerCase(), ...endpointIn(attributes, 'local') };
  const remote = endpointIn(attributes, 'remote');
  const tags = tagsOf(span, attributes);
  return {
    traceId: shortTraceId(traceId),
    parentId: parentSpanId === '' ? undefined : parentSpanId,
    id: spanId,
    kind: kindNames.get(kind),
    name: name === '' ? undefined : name.toLowerCase(),
    // Zipkin cannot tell 0 from none.
    timestamp: startUs === 0 ? undefined : startUs,
    duration: durationUs > 0 ? durationUs : undefined,
    localEndpoint: Object.values(local).every((one) => one === '') ? undefined : local,
    remoteEndpoint: Object.keys(remote).length === 0 ? undefined : remote,
    annotations:
      events.length === 0
        ? undefined
        : events.map((event) => ({
            timestamp: Number(event.timeUnixNano / nsPerUs),
            value: annotationText(event),
          })),
    tags: Object.keys(tags).length === 0 ? undefined : tags,
    debug: debug || undefined,
    shared: shared || undefined,
  };
}

export const annotationText = ({ name, attributes, droppedAttributesCount: dropped }: DecodedEvent): string =>
  attributes.length === 0 ? name : `${name}|${formatValueAsJson(new Map(attributes))}|${dropped}`;

function tagsOf(
  { resource, scope, kind, status }: DecodedSpan,
  attributes: ReadonlyMap<string, AttributeValue>,
): Record<string, string> {
  const fields = {
    'otel.scope.name': scope.name,
    'otel.scope.version': scope.version,
    'otel.status_code': statusNames[status.code] ?? '',
    'otel.status_description': status.message,
    'span.kind': kind === internal ? 'internal' : '',
    error: status.code === statusCode.error ? 'true' : '',
  };
  const tags: Record<string, string> = {};
  const add = (all: Iterable<readonly [string, AttributeValue]>): void => {
    for (const [key, value] of all) tags[key] = formatAttributeValue(value);
  };
  add(resource.attributes.filter(([key]) => key !== 'service.name'));
  add(scope.attributes);
  add(Object.entries(fields).filter(([, text]) => text !== ''));
  add(attributes);
  return tags;
}

/** Takes the attributes of an endpoint out. */
function endpointIn(
  attributes: Map<string, AttributeValue>,
  side: keyof typeof endpointKeys,
): Record<string, string | number> {
  const keys = endpointKeys[side];
  const take = (names: readonly string[]): AttributeValue => {
    const name = names.find((one) => attributes.has(one)) ?? '';
    const value = attributes.get(name) ?? null;
    attributes.delete(name);
    return value;
  };
  const service = formatAttributeValue(take(keys.service));
  const ip = formatAttributeValue(take(keys.ip));
  const port = Number(formatAttributeValue(take(keys.port)));
  return {
    ...(service === '' ? {} : { serviceName: service.toLowerCase() }),
    ...(ip === '' ? {} : { [ip.includes(':') ? 'ipv6' : 'ipv4']: ip }),
    ...(port > 0 ? { port } : {}),
  };
}
