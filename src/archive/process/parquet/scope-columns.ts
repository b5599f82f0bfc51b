/** The columns that say where spans come from: each span repeats those of its scope and resource. */
import { readScope } from '../../../otlp/read-trace.ts';
import { formatAttributeValue } from '../../../otlp/format-value.ts';
import type { Scope } from '../../../store/blocks/scope-table.ts';
import { AttributeColumn, TextColumn } from './text-column.ts';

type Attribute = readonly [key: Buffer, value: Buffer];

/** A scope as the columns have it. */
export interface ReadableScope {
  readonly service: Buffer;
  readonly resource: readonly Attribute[];
  readonly name: Buffer;
  readonly version: Buffer;
  readonly attributes: readonly Attribute[];
  /** All fields of ResourceSpans and of ScopeSpans that stand around the spans, as they were sent. */
  readonly resourceBytes: Uint8Array;
  readonly scopeBytes: Uint8Array;
}

export function readableScope(bytes: Scope): ReadableScope {
  const { resource, scope } = readScope(bytes);
  const attributes = (given: typeof scope.attributes): readonly Attribute[] =>
    given.map(([key, value]) => [Buffer.from(key), Buffer.from(formatAttributeValue(value))]);
  return {
    service: Buffer.from(resource.serviceName),
    resource: attributes(resource.attributes),
    name: Buffer.from(scope.name),
    version: Buffer.from(scope.version),
    attributes: attributes(scope.attributes),
    ...bytes,
  };
}

export class ScopeColumns {
  readonly service = new TextColumn();
  readonly resource = new AttributeColumn();
  readonly name = new TextColumn();
  readonly version = new TextColumn();
  readonly resourceBytes = new TextColumn();
  readonly scopeBytes = new TextColumn();

  add(scope: ReadableScope): void {
    for (const name of ['service', 'name', 'version', 'resourceBytes', 'scopeBytes'] as const)
      this[name].copy(scope[name], 0, scope[name].length);
    for (const [key, value] of scope.resource) {
      this.resource.keys.copy(key, 0, key.length);
      this.resource.values.copy(value, 0, value.length);
    }
    this.resource.end();
  }

  clear(): void {
    for (const column of Object.values(this) as { clear(): void }[]) column.clear();
  }
}
