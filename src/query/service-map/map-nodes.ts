/** Names the nodes of the service map. A service keeps its name, and any other node gets a suffix if that is taken. */
import type { MapNode } from '../../common/api-types.ts';
import { isQueue, type PeerKind, removePort } from '../../otlp/span-peer.ts';
import { compareStrings } from '../merge.ts';
import type { PeerLabel, SpanLabels } from './call-labels.ts';
import { isLoopback } from './known-peers.ts';

/** A peer of a service. */
export interface PeerUse extends Pick<SpanLabels, 'service'> {
  readonly peer: PeerLabel;
}

const collapsedNames: Readonly<Record<PeerKind, string>> = {
  host: 'hosts',
  ip: 'IP addresses',
  database: 'databases',
  'to-queue': 'queues',
  'from-queue': 'queues',
};

/** If nodes of several kinds have one name, the first kind keeps it. */
const kindOrder: readonly MapNode['kind'][] = ['messaging', 'database', 'outside'];

const toNodeKind = ({ kind }: PeerLabel): MapNode['kind'] =>
  isQueue(kind) ? 'messaging' : kind === 'database' ? 'database' : 'outside';

export const formatAddressName = (caller: string, address: string): string =>
  isLoopback(address) ? `${address} of ${caller}` : address;

function formatFullName({ service, peer: { kind, name } }: PeerUse): string {
  if (name === null) return `${collapsedNames[kind]} of ${service}`;
  return isQueue(kind) ? name : formatAddressName(service, name);
}

const formatShortName = (use: PeerUse): string =>
  use.peer.name === null || isQueue(use.peer.kind)
    ? formatFullName(use)
    : formatAddressName(use.service, removePort(use.peer.name));

/** Only some of the calls to a database may name its system, so all kinds of address share their nodes. */
const toNodeKey = (use: PeerUse): string => `${isQueue(use.peer.kind) ? 'queue' : 'address'} ${formatFullName(use)}`;

export class MapNodes {
  readonly #byName = new Map<string, MapNode>();
  readonly #byKey = new Map<string, MapNode>();

  /** `shown` are the peers that need a node. `all` also has those that belong to a service. */
  constructor(services: Iterable<string>, shown: readonly PeerUse[], all: readonly PeerUse[]) {
    for (const name of [...services].toSorted()) this.#byName.set(name, { name, kind: 'service' });
    const addresses = all.filter(({ peer }) => !isQueue(peer.kind));
    const portsByHost = new Map<string, Set<string>>();
    for (const use of addresses)
      portsByHost.getOrInsertComputed(formatShortName(use), () => new Set()).add(formatFullName(use));
    const rank = ({ peer }: PeerUse): number => 2 * kindOrder.indexOf(toNodeKind(peer)) + Number(peer.system === null);
    const ordered = shown
      .map((use) => ({ use, key: toNodeKey(use) }))
      .toSorted(
        (a, b) =>
          rank(a.use) - rank(b.use) ||
          compareStrings(a.key, b.key) ||
          compareStrings(a.use.peer.system ?? '', b.use.peer.system ?? ''),
      );
    for (const { use, key } of ordered) {
      if (this.#byKey.has(key)) continue;
      const { system } = use.peer;
      const kind = toNodeKind(use.peer);
      let name = formatShortName(use);
      if ((portsByHost.get(name)?.size ?? 0) > 1 || (kind === 'outside' && this.#byName.has(name)))
        name = formatFullName(use);
      const suffix = kind === 'outside' ? 'address' : system === null || system === name ? kind : system;
      while (this.#byName.has(name)) name = `${name} (${suffix})`;
      const node = { name, kind, ...(system === null || system === name ? {} : { system }) };
      this.#byName.set(name, node);
      this.#byKey.set(key, node);
    }
  }

  /** The peer must be among those that are shown. */
  getName(use: PeerUse): string {
    return (this.#byKey.get(toNodeKey(use)) as MapNode).name;
  }

  list(): MapNode[] {
    return [...this.#byName.values()];
  }
}
