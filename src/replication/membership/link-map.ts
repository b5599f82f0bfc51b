/**
 * Which connections between nodes are broken, according to this node's transport and its peers' reports. Diagnoses and
 * quorum checks rely on this evidence, instead of inferring a cause from a symptom.
 */
import type { NodeId } from '../../raft/types.ts';
import type { BrokenLink, Transport } from '../transport/transport.ts';
import type { PeerRegistry } from './peers.ts';

/** A broken connection, as reported by the node that dials it. */
export interface ClusterLink extends BrokenLink {
  readonly from: NodeId;
}

export interface LinkMapOptions {
  readonly node: NodeId;
  readonly transport: Pick<Transport, 'brokenLinks'>;
  readonly peers: Pick<PeerRegistry, 'currentReports'>;
}

export class LinkMap {
  readonly #options: LinkMapOptions;

  constructor(options: LinkMapOptions) {
    this.#options = options;
  }

  /** Omits the links of nodes from which no report arrives. */
  get brokenLinks(): ClusterLink[] {
    const { node, transport, peers } = this.#options;
    const reported = [...peers.currentReports].flatMap(([from, { brokenLinks = [] }]) =>
      brokenLinks.map((link) => ({ from, ...link })),
    );
    return [...transport.brokenLinks.map((link) => ({ from: node, ...link })), ...reported];
  }

  /** Returns a broken link between two nodes in either direction, or null if none is known. */
  findBrokenLink(first: NodeId, second: NodeId): ClusterLink | null {
    const links = this.brokenLinks;
    const find = (from: NodeId, to: NodeId): ClusterLink | undefined =>
      links.find((link) => link.from === from && link.to === to);
    return find(first, second) ?? find(second, first) ?? null;
  }
}
