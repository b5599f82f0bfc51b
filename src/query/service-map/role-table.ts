/** Numbers the *roles* of spans: everything that the service map needs from a span, apart from its IDs and times. */
import { KiB } from '../../common/units.ts';
import { canHavePeerAddress } from '../../otlp/address-keys.ts';
import { readPeerAddress } from '../../otlp/peer-address.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { isQueue } from '../../otlp/span-peer.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { ClassColumn } from '../../store/segments/class-column.ts';
import { readFieldLabels, readScopeLabels, type SpanLabels } from './call-labels.ts';

export interface SpanRole {
  readonly labels: SpanLabels;
  readonly kind: number;
  /** Whether the attributes of `fullSpanLabelProjection` can change the labels. */
  readonly needsFallback: boolean;
}

/** The part of a role that depends on the fields of a span. */
interface FieldRole extends Omit<SpanRole, 'labels'> {
  readonly labels: ReturnType<typeof readFieldLabels>;
}

/** The roles of one tenant and service. */
interface ServiceRoles {
  readonly labels: ReturnType<typeof readScopeLabels>;
  readonly numbers: Map<FieldRole, number>;
}

/** Longer partial spans rarely repeat. */
const maxRememberedSpanBytes = KiB;
const maxRememberedSpans = 4_096;

/** Scopes and partial spans are each evaluated once, because nearly every pod of a service has all of its classes. */
export class RoleTable {
  readonly roles: SpanRole[] = [];
  readonly #fields = new SpanFields();
  /** Scopes are interned, so they are compared by identity. */
  readonly #servicesByScope = new Map<BlockScope, ServiceRoles>();
  readonly #services = new Map<string, ServiceRoles>();
  readonly #fieldRolesBySpan = new Map<string, FieldRole>();
  readonly #fieldRoles = new Map<string, FieldRole>();

  /** Returns the number of the role that the spans of a class have. */
  add(scopes: readonly BlockScope[], { scopeNumbers, spans, offsets }: ClassColumn, spanClass: number): number {
    const service = this.#getService(scopes[scopeNumbers[spanClass] as number] as BlockScope);
    const role = this.#getFieldRole(spans, offsets[spanClass] as number, offsets[spanClass + 1] as number);
    let number = service.numbers.get(role);
    if (number !== undefined) return number;
    number = this.roles.push({ ...role, labels: { ...service.labels, ...role.labels } }) - 1;
    service.numbers.set(role, number);
    return number;
  }

  #getService(scope: BlockScope): ServiceRoles {
    let service = this.#servicesByScope.get(scope);
    if (service !== undefined) return service;
    const labels = readScopeLabels(scope);
    service = this.#services.getOrInsert(JSON.stringify(labels), { labels, numbers: new Map() });
    this.#servicesByScope.set(scope, service);
    return service;
  }

  #getFieldRole(bytes: Buffer, start: number, end: number): FieldRole {
    const key = end - start > maxRememberedSpanBytes ? null : bytes.toString('latin1', start, end);
    const known = key === null ? undefined : this.#fieldRolesBySpan.get(key);
    if (known !== undefined) return known;
    const fields = this.#fields;
    fields.read(bytes, start, end);
    const labels = readFieldLabels(bytes, fields);
    // A queue that has a name without a primary address does not take it from an address.
    const needsFallback =
      canHavePeerAddress(fields.kind) &&
      !isQueue(labels.peer?.kind) &&
      readPeerAddress(bytes, fields, 'primary').length === 0;
    const created = { labels, kind: fields.kind, needsFallback };
    const role = this.#fieldRoles.getOrInsert(JSON.stringify(created), created);
    if (this.#fieldRolesBySpan.size === maxRememberedSpans) this.#fieldRolesBySpan.clear();
    if (key !== null) this.#fieldRolesBySpan.set(key, role);
    return role;
  }
}
