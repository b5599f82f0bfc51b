/** The names of services as Jaeger shows them. It has none for spans without one. */
import { resourceSpans } from '../../otlp/schema.ts';
import { readServiceName } from '../../otlp/span-fields.ts';
import { type JsonObject, readObject } from '../../otlp/read-object.ts';
import type { Scope } from '../../otlp/walk.ts';
import { WireReader } from '../../otlp/wire.ts';
import { writeObject } from '../../otlp/write-object.ts';
import type { SpanCondition } from '../../query/language/query.ts';

/** What a stock Jaeger writes into spans without a name. */
const missing = 'missing-service-name';

export const shownService = (name: string): string => (name === '' ? missing : name);

/** The name as it is stored: the opposite of `shownService`. */
export const storedService = (name: string): string => (name === missing ? '' : name);

/** The same scope, with a name if its resource has none: clients put spans under services by this attribute. */
export function withServiceName(scope: Scope): Scope {
  if (readServiceName(scope.resourceBytes).length > 0) return scope;
  const { resource = {}, ...rest } = readObject(resourceSpans, new WireReader(scope.resourceBytes));
  const { attributes = [], ...others } = resource as JsonObject;
  const named = [
    ...(attributes as JsonObject[]).filter(({ key }) => key !== 'service.name'),
    { key: 'service.name', value: { stringValue: missing } },
  ];
  const resourceBytes = writeObject(resourceSpans, { ...rest, resource: { ...others, attributes: named } });
  return { ...scope, resourceBytes };
}

/** Spans that Jaeger shows under this name. */
export function ofService(name: string): SpanCondition {
  const is = (text: string): SpanCondition => ({ kind: 'service', test: { kind: 'equals', text } });
  return name === missing ? { kind: 'or', of: [is(''), is(missing)] } : is(name);
}
