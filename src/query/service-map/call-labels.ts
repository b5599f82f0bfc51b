/**
 * The labels by which the service map counts spans. Every span has exactly one set of them, which is plain JSON.
 *
 * - A *call span* is a client span that does not use a queue.
 * - An *entry span* has a parent, and is either a server or consumer span, or in another service than its parent.
 * - An entry span *answers* the call spans above it, by the rules of span-join.ts. Its service is their *callee*.
 */
import { spanKind, statusCode } from '../../otlp/constants.ts';
import { readTenant } from '../../otlp/provenance.ts';
import { kindTag, type SpanFields, statusTag } from '../../otlp/span-fields.ts';
import { isQueue, type PeerKind, peerKeys, primaryPeerKeys, readSpanPeer } from '../../otlp/span-peer.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { SpanProjection } from '../../store/segments/class-column.ts';
import { decodeServiceName } from '../filter/string-predicates.ts';
import type { Visibility } from '../visibility.ts';
import type { JoinedLinks, JoinRole } from './span-join.ts';

/** A `SpanPeer`. A null name stands for all peers of the kind, if the service has too many (see `PeerLimiter`). */
export interface PeerLabel {
  readonly kind: PeerKind;
  readonly name: string | null;
  readonly system: string | null;
}

/** The labels that a span has on its own. */
export interface SpanLabels {
  readonly tenant: string;
  readonly service: string;
  readonly isServer: boolean;
  readonly isError: boolean;
  readonly peer: PeerLabel | null;
}

/**
 * - `root`: the span has no parent.
 * - `orphan`: its parent was not found.
 * - `local`: its parent is in the same service.
 * - `call`: its parent is in another service, and it answers a call span.
 * - `parent`: its parent is in another service, and it answers none.
 */
type Origin = 'root' | 'orphan' | 'local' | 'call' | 'parent';

export interface CallLabels extends SpanLabels {
  readonly origin: Origin;
  /** Null unless the origin is `call` or `parent`. */
  readonly parentService: string | null;
  /** The services that answered the span, in ascending order. */
  readonly callees: readonly string[];
}

/** Decides the labels of a span, unless it can have a peer but has no primary address. */
export const spanLabelProjection: SpanProjection = { fieldTags: [kindTag, statusTag], attributeKeys: primaryPeerKeys };
/** Decides the labels of every span, but nearly every URL forms a class of its own. */
export const fullSpanLabelProjection: SpanProjection = { ...spanLabelProjection, attributeKeys: peerKeys };

export const readScopeLabels = (scope: BlockScope): Pick<SpanLabels, 'tenant' | 'service'> => ({
  tenant: readTenant(scope),
  service: decodeServiceName(scope),
});

export const readFieldLabels = (bytes: Uint8Array, fields: SpanFields): Omit<SpanLabels, 'tenant' | 'service'> => ({
  isServer: fields.kind === spanKind.server,
  isError: fields.statusCode === statusCode.error,
  peer: readSpanPeer(bytes, fields),
});

export const readSpanLabels = (scope: BlockScope, bytes: Uint8Array, fields: SpanFields): SpanLabels => ({
  ...readScopeLabels(scope),
  ...readFieldLabels(bytes, fields),
});

/** Returns what the join needs to know about the spans that have these labels and this span kind. */
export function toJoinRole(
  id: number,
  { tenant, service, peer }: Pick<SpanLabels, 'tenant' | 'service' | 'peer'>,
  kind: number,
): JoinRole {
  const isCallee = kind === spanKind.server || kind === spanKind.consumer;
  return { id, tenant, service, isCallee, part: findPart(kind, peer) };
}

function findPart(kind: number, peer: PeerLabel | null): JoinRole['part'] {
  if (peer?.kind === 'from-queue') return 'receiver';
  if (isQueue(peer?.kind) || kind === spanKind.producer) return 'sender';
  if (kind !== spanKind.client) return 'other';
  return peer === null ? 'call' : 'addressed-call';
}

export function toCallLabels(labels: SpanLabels, links: JoinedLinks<Pick<JoinRole, 'service'>>): CallLabels {
  const { tenant, service, isServer, isError, peer } = labels;
  const { parent, isOrphan, isAnswer, callees } = links;
  const parentService = parent === null || parent.service === service ? null : parent.service;
  let origin: Origin = isAnswer ? 'call' : 'parent';
  if (parent === null) origin = isOrphan ? 'orphan' : 'root';
  else if (parentService === null) origin = 'local';
  return { tenant, service, isServer, isError, peer, origin, parentService, callees };
}

/** Equal exactly for equal labels. */
export function toLabelKey(labels: CallLabels): string {
  const { tenant, service, isServer, isError, peer, origin, parentService, callees } = labels;
  const peerKey = peer && [peer.kind, peer.name, peer.system];
  return JSON.stringify([tenant, service, isServer, isError, peerKey, origin, parentService, callees]);
}

/** Whether an edge can count the spans. The durations of all others are not recorded. */
export const hasDurations = ({ peer, callees, origin }: CallLabels): boolean =>
  peer !== null || callees.length > 0 || origin === 'parent';

/** Returns the labels that the spans have in a join of only the visible spans, or null if they are hidden. */
export function restrictCallLabels(labels: CallLabels, visibility: Visibility): CallLabels | null {
  const isVisible = (service: string): boolean => visibility.allowsService(service, labels.tenant);
  if (!isVisible(labels.service)) return null;
  if (visibility.includesAllServices) return labels;
  const restricted = { ...labels, callees: labels.callees.filter(isVisible) };
  const hasHiddenParent = labels.parentService !== null && !isVisible(labels.parentService);
  return hasHiddenParent ? { ...restricted, origin: 'orphan', parentService: null } : restricted;
}
