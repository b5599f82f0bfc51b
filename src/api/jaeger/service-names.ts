/** Maps service names between Quorate and Jaeger, which does not support an empty service name. */
import { encodeProvenance, readProvenance } from '../../otlp/provenance.ts';
import { resourceSpans } from '../../otlp/schema.ts';
import { readServiceName } from '../../otlp/span-fields.ts';
import { type JsonObject, readObject } from '../../otlp/read-object.ts';
import type { Scope } from '../../otlp/walk.ts';
import { concatBytes, WireReader } from '../../otlp/wire.ts';
import { writeObject } from '../../otlp/write-object.ts';
import type { SpanCondition } from '../../query/language/query.ts';

/** The placeholder that Jaeger itself assigns to spans without a service name. */
const missingServiceName = 'missing-service-name';

export const toJaegerServiceName = (name: string): string => (name === '' ? missingServiceName : name);

/** The inverse of `toJaegerServiceName`. */
export const fromJaegerServiceName = (name: string): string => (name === missingServiceName ? '' : name);

/**
 * Returns the stored service names that Jaeger displays as `name`. Unnamed spans that were relayed by Jaeger are stored
 * under its placeholder, and other unnamed spans under ''.
 */
export const listStoredServiceNames = (name: string): string[] => (name === missingServiceName ? ['', name] : [name]);

/** Adds the placeholder `service.name` if the resource has none, because clients group spans by that attribute. */
export function withServiceName(scope: Scope): Scope {
  if (readServiceName(scope.resourceBytes).length > 0) return scope;
  const { resource = {}, ...rest } = readObject(resourceSpans, new WireReader(scope.resourceBytes));
  const { attributes = [], ...resourceFields } = resource as JsonObject;
  const newAttributes = [
    ...(attributes as JsonObject[]).filter(({ key }) => key !== 'service.name'),
    { key: 'service.name', value: { stringValue: missingServiceName } },
  ];
  const resourceBytes = writeObject(resourceSpans, {
    ...rest,
    resource: { ...resourceFields, attributes: newAttributes },
  });
  return { ...scope, resourceBytes: concatBytes([encodeProvenance(readProvenance(scope)), resourceBytes]) };
}

/** Matches the spans that Jaeger displays under this service name. */
export function buildServiceCondition(name: string): SpanCondition {
  const serviceEquals = (text: string): SpanCondition => ({ kind: 'service', test: { kind: 'equals', text } });
  return name === missingServiceName
    ? { kind: 'or', operands: [serviceEquals(''), serviceEquals(missingServiceName)] }
    : serviceEquals(name);
}
