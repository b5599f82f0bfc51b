/** The resource and scope columns. Each span row repeats the values of its scope and resource. */
import { decodeResourceAndScope } from '../../../otlp/read-trace.ts';
import { formatAttributeValue } from '../../../otlp/format-value.ts';
import { readTenant, readWriter } from '../../../otlp/provenance.ts';
import type { BlockScope } from '../../../store/blocks/scope-table.ts';
import { AttributeColumn, ArrowStringColumn } from './string-column.ts';

type Attribute = readonly [key: Buffer, value: Buffer];

/** A scope and its resource, in the representation that the columns use. */
export interface ScopeValues extends BlockScope {
  readonly service: Buffer;
  readonly resource: readonly Attribute[];
  readonly name: Buffer;
  readonly version: Buffer;
  readonly attributes: readonly Attribute[];
  readonly tenant: Buffer;
  /** Empty if no writer was recorded. */
  readonly writer: Buffer;
}

export function toScopeValues(encodedScope: BlockScope): ScopeValues {
  const { resource, scope } = decodeResourceAndScope(encodedScope);
  const encodeAttributes = (pairs: typeof scope.attributes): readonly Attribute[] =>
    pairs.map(([key, value]) => [Buffer.from(key), Buffer.from(formatAttributeValue(value))]);
  return {
    service: Buffer.from(resource.serviceName),
    resource: encodeAttributes(resource.attributes),
    name: Buffer.from(scope.name),
    version: Buffer.from(scope.version),
    attributes: encodeAttributes(scope.attributes),
    tenant: Buffer.from(readTenant(encodedScope)),
    writer: Buffer.from(readWriter(encodedScope) ?? ''),
    ...encodedScope,
  };
}

export class ScopeColumns {
  readonly service = new ArrowStringColumn();
  readonly resource = new AttributeColumn();
  readonly name = new ArrowStringColumn();
  readonly version = new ArrowStringColumn();
  readonly resourceBytes = new ArrowStringColumn();
  readonly scopeBytes = new ArrowStringColumn();
  readonly tenant = new ArrowStringColumn();
  readonly writer = new ArrowStringColumn();

  add(scope: ScopeValues): void {
    for (const name of ['service', 'name', 'version', 'resourceBytes', 'scopeBytes', 'tenant', 'writer'] as const)
      this[name].add(scope[name]);
    for (const [key, value] of scope.resource) this.resource.add(key, value);
    this.resource.endRow();
  }

  clear(): void {
    for (const column of Object.values(this) as { clear(): void }[]) column.clear();
  }
}
