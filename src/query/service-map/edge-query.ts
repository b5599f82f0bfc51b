/**
 * Writes the query that selects exactly the spans that an edge counts. It avoids joins where the rows of the time range
 * show that a plain condition selects the same spans. Appending a condition such as `error` narrows the whole query.
 */
import { ipPeerPattern } from '../../otlp/span-peer.ts';
import { formatStringTest } from '../language/format-value.ts';
import { peerKeywords } from '../language/keywords.ts';
import type { CallLabels, PeerLabel } from './call-labels.ts';

/**
 * Why an edge counts the spans of a row.
 *
 * - `answered`: they are calls that the target of the edge answered.
 * - `unanswered`: they are calls to an address of the target, which no span answered.
 * - `queue`: they send to the queue at one end of the edge, or receive from it.
 * - `child`: their parent is in the source of the edge, which has no call span for them.
 * - `delivered`: they receive from a queue, which their parent in the source of the edge does not call by that name.
 */
export type EdgeReason = 'answered' | 'unanswered' | 'queue' | 'child' | 'delivered';

export interface EdgePart {
  readonly from: string;
  readonly to: string;
  readonly reason: EdgeReason;
  readonly labels: CallLabels;
}

/** With more peers than this, a join is easier to read. */
const maxListedPeers = 4;

const formatTerm = (keyword: string, text: string): string =>
  `${keyword}:${formatStringTest({ kind: 'equals', text })}`;

function formatPeer({ kind, name }: PeerLabel): string {
  if (name !== null) return formatTerm(peerKeywords[kind], name);
  const isIp = `to_host:/${ipPeerPattern.source}/`;
  if (kind === 'host') return `to_host:* -${isIp}`;
  return kind === 'ip' ? isIp : `${peerKeywords[kind]}:*`;
}

function formatAnyOf(alternatives: Iterable<string>): string {
  const distinct = [...new Set(alternatives)].toSorted();
  return distinct.length === 1 ? (distinct[0] as string) : `(${distinct.join(' or ')})`;
}

const toPeerKey = ({ tenant, service, peer }: CallLabels): string =>
  JSON.stringify([tenant, service, peer && formatPeer(peer)]);

const toParentKey = ({ tenant, service, parentService }: CallLabels): string =>
  JSON.stringify([tenant, service, parentService]);

export class EdgeQueryWriter {
  readonly #tenantsByService = new Map<string, Set<string>>();
  readonly #rowsByPeer: ReadonlyMap<string, readonly CallLabels[]>;
  readonly #rowsByParent: ReadonlyMap<string, readonly CallLabels[]>;

  /** Takes the labels of all rows of the time range. */
  constructor(rows: readonly CallLabels[]) {
    for (const { tenant, service } of rows)
      this.#tenantsByService.getOrInsertComputed(service, () => new Set()).add(tenant);
    this.#rowsByPeer = Map.groupBy(rows, toPeerKey);
    this.#rowsByParent = Map.groupBy(rows, toParentKey);
  }

  /** Takes all parts of one edge. */
  format(parts: readonly EdgePart[]): string {
    const alternatives = Array.from(
      Map.groupBy(parts, ({ labels }) => labels.service),
      ([service, ofService]) => `${formatTerm('service', service)} ${this.#formatService(service, ofService)}`,
    );
    return formatAnyOf(alternatives);
  }

  /** Names the tenants unless the condition is the same in all that have the service. */
  #formatService(service: string, parts: readonly EdgePart[]): string {
    const conditions = Array.from(
      Map.groupBy(parts, ({ labels }) => labels.tenant),
      ([tenant, ofTenant]) => ({ tenant, text: formatAnyOf(this.#listAlternatives(ofTenant)) }),
    );
    const texts = new Set(conditions.map(({ text }) => text));
    if (texts.size === 1 && conditions.length === this.#tenantsByService.get(service)?.size) return formatAnyOf(texts);
    return formatAnyOf(conditions.map(({ tenant, text }) => `${formatTerm('quorate.tenant', tenant)} ${text}`));
  }

  /** The parts have one tenant and one service. */
  #listAlternatives(parts: readonly EdgePart[]): string[] {
    const counted = new Set(parts.map(({ labels }) => labels));
    const countsWholePeer = (labels: CallLabels): boolean =>
      labels.peer !== null && (this.#rowsByPeer.get(toPeerKey(labels)) ?? []).every((row) => counted.has(row));
    const answered = parts.filter(({ reason }) => reason === 'answered').map(({ labels }) => labels);
    const needsCallee = new Set(answered.map(toPeerKey)).size > maxListedPeers || !answered.every(countsWholePeer);
    return parts.map(({ from, to, reason, labels }) => {
      const peer = labels.peer === null ? '' : formatPeer(labels.peer);
      switch (reason) {
        case 'answered':
          return needsCallee ? formatTerm('callee', to) : peer;
        case 'unanswered':
          return countsWholePeer(labels) ? peer : `${peer} -callee:*`;
        case 'queue':
          return peer;
        case 'delivered':
          return `${peer} ${formatTerm('parent_service', from)}`;
        case 'child': {
          const siblings = this.#rowsByParent.get(toParentKey(labels)) ?? [];
          return [
            formatTerm('parent_service', from),
            ...(siblings.some(({ origin }) => origin === 'call') ? ['-caller:*'] : []),
            ...(siblings.some((row) => row.peer?.kind === 'from-queue') ? ['-from_queue:*'] : []),
          ].join(' ');
        }
        default:
          return reason satisfies never;
      }
    });
  }
}
