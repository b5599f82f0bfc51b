/**
 * Tracks the members' peer addresses. A node may have several, which the transport tries in this order: the address
 * that the node advertised itself, the one in `--cluster`, the one in the log, and the one that other nodes reported.
 */
import { listReplicas } from '../../raft/configuration.ts';
import { type Configuration, type NodeId, toNodeId } from '../../raft/types.ts';
import type { Replica } from '../replica/replica.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import type { HardStateFile } from '../../store/log/hard-state.ts';
import type { Hello } from '../transport/transport.ts';

export interface AddressBookOptions {
  readonly node: NodeId;
  /** This node's peer address. */
  readonly address: string;
  /** The nodes in `--cluster`, whose addresses may be newer than those in the log. Empty for a joining node. */
  readonly members: ReadonlyMap<NodeId, string>;
  readonly log: Pick<BlockLog, 'base'>;
  readonly hardState: Pick<HardStateFile, 'state'>;
}

interface AddressCache {
  /** The log's addresses when the cache was built. Changes to the other sources clear the cache. */
  readonly fromLog: Readonly<Record<NodeId, string>>;
  readonly candidatesByNode: ReadonlyMap<NodeId, readonly string[]>;
  readonly preferredByNode: ReadonlyMap<NodeId, string>;
  readonly helloAddresses: Readonly<Record<NodeId, string>>;
}

const noAddresses: Readonly<Record<NodeId, string>> = {};

export class AddressBook {
  readonly #options: AddressBookOptions;
  #replica: Pick<Replica, 'configuration'> | null = null;
  /** The address that each node has advertised for itself. */
  #advertisedAddresses: Readonly<Record<NodeId, string>> = {};
  /** The addresses that other nodes have reported for the members. */
  #reportedAddresses: Readonly<Record<NodeId, string>> = {};
  /**
   * Nodes of this cluster that have connected to this node. They may be members that this node's log does not list yet,
   * so their addresses are kept in order to respond to them.
   */
  readonly #seenNodes = new Set<NodeId>();
  #cache: AddressCache | null = null;

  constructor(options: AddressBookOptions) {
    this.#options = options;
  }

  /** Called once the replica is running. */
  start(replica: Pick<Replica, 'configuration'>): void {
    this.#replica = replica;
  }

  /** The current configuration or, until the replica is running, the newest committed one on disk. */
  get #configuration(): Configuration | null {
    if (this.#replica !== null) return this.#replica.configuration.configuration;
    const { log, hardState } = this.#options;
    const { base } = log;
    const recorded = hardState.state?.configuration ?? null;
    return recorded !== null && recorded.index > (base?.configurationIndex ?? 0)
      ? recorded.configuration
      : (base?.configuration ?? null);
  }

  get #addresses(): AddressCache {
    const fromLog = this.#configuration?.addresses ?? noAddresses;
    if (this.#cache?.fromLog === fromLog) return this.#cache;
    const { node, address, members: configuredAddresses } = this.#options;
    // The bootstrap record contains no addresses. Until the log has some, rely on what other nodes report.
    const members = Object.keys(Object.keys(fromLog).length > 0 ? fromLog : this.#reportedAddresses) as NodeId[];
    const candidatesByNode = new Map<NodeId, readonly string[]>();
    for (const id of new Set([...members, ...this.#seenNodes, ...configuredAddresses.keys()])) {
      const candidates = [
        this.#advertisedAddresses[id],
        configuredAddresses.get(id),
        fromLog[id],
        this.#reportedAddresses[id],
      ];
      candidatesByNode.set(id, [...new Set(candidates.filter((candidate) => candidate !== undefined))]);
    }
    candidatesByNode.set(node, [address]);
    const preferredByNode = new Map([...candidatesByNode].map(([id, [first = '']]) => [id, first]));
    this.#cache = { fromLog, candidatesByNode, preferredByNode, helloAddresses: Object.fromEntries(preferredByNode) };
    return this.#cache;
  }

  /** All known addresses of this node and of every node to connect to, in order of preference. */
  get candidatesByNode(): ReadonlyMap<NodeId, readonly string[]> {
    return this.#addresses.candidatesByNode;
  }

  /** The most preferred address of each node. */
  get preferredByNode(): ReadonlyMap<NodeId, string> {
    return this.#addresses.preferredByNode;
  }

  /** `preferredByNode` as a plain object, for the handshake message (`Hello`). */
  get helloAddresses(): Readonly<Record<NodeId, string>> {
    return this.#addresses.helloAddresses;
  }

  /**
   * The addresses to write to the Raft log. Prefers each node's advertised address and then the one already in the log,
   * because `--cluster` may be stale.
   */
  get addressesToPersist(): Readonly<Record<NodeId, string>> {
    const { node, address, members } = this.#options;
    const fromLog = this.#configuration?.addresses ?? noAddresses;
    return {
      ...this.#reportedAddresses,
      ...Object.fromEntries(members),
      ...fromLog,
      ...this.#advertisedAddresses,
      [node]: address,
    };
  }

  /**
   * Among this node and `peers`, returns the nodes whose address differs from the one in the log, or from the one in
   * `--cluster` if the log has none.
   */
  findMovedNodes(peers: readonly Hello[]): readonly (readonly [NodeId, string])[] {
    const { node, address, members } = this.#options;
    const fromLog = this.#configuration?.addresses ?? noAddresses;
    const currentAddresses = [[node, address] as const, ...peers.map((other) => [other.node, other.peer] as const)];
    return currentAddresses.filter(([member, current]) => (fromLog[member] ?? members.get(member)) !== current);
  }

  /** Records the address that a connecting node advertises. Returns true if it has changed. */
  recordAdvertisedAddress({ node, peer }: Hello): boolean {
    if (this.#advertisedAddresses[node] === peer) return false;
    this.#advertisedAddresses = { ...this.#advertisedAddresses, [node]: peer };
    this.#cache = null;
    return true;
  }

  /** Learns the members from a hello, which is the only source for a node that is joining or has lost its disk. */
  recordHello(hello: Hello): void {
    this.recordAdvertisedAddress(hello);
    const { node, clusterId, founded: isBootstrapped, members } = hello;
    if (clusterId === null) return;
    this.#reportedAddresses = { ...this.#reportedAddresses, ...members };
    if (isBootstrapped) this.#seenNodes.add(node);
    this.#cache = null;
  }

  /** Called after a membership change. Removes the nodes that are neither members nor connected. */
  pruneAbsentNodes(connected: readonly Hello[]): void {
    const configuration = this.#configuration;
    if (configuration === null) return;
    const presentNodes = new Set<string>([
      ...listReplicas(configuration).map(toNodeId),
      ...connected.map(({ node }) => node),
    ]);
    for (const node of this.#seenNodes) if (!presentNodes.has(node)) this.#seenNodes.delete(node);
    this.#advertisedAddresses = Object.fromEntries(
      Object.entries(this.#advertisedAddresses).filter(([node]) => presentNodes.has(node)),
    );
    this.#cache = null;
  }
}
