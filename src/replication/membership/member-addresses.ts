/**
 * Where the members of the cluster listen for their peers. A node may have several addresses. The transport tries them in
 * this order: the address that the node gave itself, the one in `--cluster`, the one in the log, the one that other nodes
 * gave.
 */
import { listReplicas } from '../../raft/configuration.ts';
import { type Configuration, type NodeId, toNodeId } from '../../raft/types.ts';
import type { Replica } from '../replica/replica.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import type { HardStateFile } from '../../store/log/hard-state.ts';
import type { Hello } from '../transport/transport.ts';

export interface MemberAddressesOptions {
  readonly node: NodeId;
  /** The address where this node listens for its peers. */
  readonly address: string;
  /** The nodes of `--cluster`. Their addresses may be newer than those in the log. Empty for a node that joins. */
  readonly members: ReadonlyMap<NodeId, string>;
  readonly log: Pick<BlockLog, 'base'>;
  readonly hardState: Pick<HardStateFile, 'state'>;
}

/** The addresses of all known nodes. They are computed from the first four fields, again when one changes. */
interface Known {
  readonly logged: Readonly<Record<NodeId, string>>;
  readonly said: Readonly<Record<NodeId, string>>;
  readonly heard: Readonly<Record<NodeId, string>>;
  readonly met: ReadonlySet<NodeId>;
  readonly routes: ReadonlyMap<NodeId, readonly string[]>;
  readonly best: ReadonlyMap<NodeId, string>;
  readonly forHello: Readonly<Record<NodeId, string>>;
}

const noAddresses: Readonly<Record<NodeId, string>> = {};

export class MemberAddresses {
  readonly #options: MemberAddressesOptions;
  #replica: Pick<Replica, 'configuration'> | null = null;
  /** The address that each node gave itself. */
  #said: Readonly<Record<NodeId, string>> = {};
  /** The addresses that other nodes gave for the members. */
  #heard: Readonly<Record<NodeId, string>> = {};
  /**
   * Nodes of this cluster that connected to this node. They may be members that this node's log does not name yet, so
   * this node must be able to answer them.
   */
  #met: ReadonlySet<NodeId> = new Set();
  #known: Known | null = null;

  constructor(options: MemberAddressesOptions) {
    this.#options = options;
  }

  /** Called once the replica runs. */
  begin(replica: Pick<Replica, 'configuration'>): void {
    this.#replica = replica;
  }

  /** The configuration in force. Before the replica runs, the newest one on disk that is known to be committed. */
  get #configuration(): Configuration | null {
    if (this.#replica !== null) return this.#replica.configuration.configuration;
    const { log, hardState } = this.#options;
    const { base } = log;
    const kept = hardState.state?.configuration ?? null;
    return kept !== null && kept.index > (base?.configurationIndex ?? 0)
      ? kept.configuration
      : (base?.configuration ?? null);
  }

  get #addresses(): Known {
    const logged = this.#configuration?.addresses ?? noAddresses;
    const said = this.#said;
    const heard = this.#heard;
    const met = this.#met;
    const known = this.#known;
    if (known?.logged === logged && known.said === said && known.heard === heard && known.met === met) return known;
    const { node, address, members: configured } = this.#options;
    // The founding record names no addresses. Until the log names some, this node relies on what other nodes say.
    const members = Object.keys(Object.keys(logged).length > 0 ? logged : heard) as NodeId[];
    const routes = new Map<NodeId, readonly string[]>();
    for (const id of new Set([...members, ...met, ...configured.keys()])) {
      const every = [said[id], configured.get(id), logged[id], heard[id]];
      routes.set(id, [...new Set(every.filter((each) => each !== undefined))]);
    }
    routes.set(node, [address]);
    const best = new Map([...routes].map(([id, [first = '']]) => [id, first]));
    return (this.#known = { logged, said, heard, met, routes, best, forHello: Object.fromEntries(best) });
  }

  /** Every node to connect to, and this node itself, each with all its known addresses, the best first. */
  get routes(): ReadonlyMap<NodeId, readonly string[]> {
    return this.#addresses.routes;
  }

  /** Like `routes`, with only the best address of each node. */
  get best(): ReadonlyMap<NodeId, string> {
    return this.#addresses.best;
  }

  /** Like `best`, in the form that a hello needs. */
  get forHello(): Readonly<Record<NodeId, string>> {
    return this.#addresses.forHello;
  }

  /** Prefers the address that a node gave itself, then the one in the log. `--cluster` may be older than the log. */
  get toLog(): Readonly<Record<NodeId, string>> {
    const { node, address, members } = this.#options;
    const logged = this.#configuration?.addresses ?? noAddresses;
    return { ...this.#heard, ...Object.fromEntries(members), ...logged, ...this.#said, [node]: address };
  }

  /** Which of this node and `others` listen at another address than the log names. While it names none, `--cluster` counts. */
  moved(others: readonly Hello[]): readonly (readonly [NodeId, string])[] {
    const { node, address, members } = this.#options;
    const logged = this.#configuration?.addresses ?? noAddresses;
    const present = [[node, address] as const, ...others.map((other) => [other.node, other.peer] as const)];
    return present.filter(([member, at]) => (logged[member] ?? members.get(member)) !== at);
  }

  /** Notes the address that a connecting node gives for itself. Returns true if the address is new. */
  came({ node, peer }: Hello): boolean {
    if (this.#said[node] === peer) return false;
    this.#said = { ...this.#said, [node]: peer };
    return true;
  }

  /** Learns the members of the cluster from a hello. A node that joins or lost its disk has no other source. */
  heard(hello: Hello): void {
    this.came(hello);
    const { node, clusterId, founded, members } = hello;
    if (clusterId === null) return;
    const heard = this.#heard;
    const isNew = Object.entries(members).some(([member, address]) => heard[member as NodeId] !== address);
    if (isNew) this.#heard = { ...heard, ...members };
    if (founded && !this.#met.has(node)) this.#met = new Set([...this.#met, node]);
  }

  /** Called when the members changed. Forgets the nodes that are neither members nor connected. */
  forgetAbsent(connected: readonly Hello[]): void {
    const configuration = this.#configuration;
    if (configuration === null) return;
    const there = new Set<string>([...listReplicas(configuration).map(toNodeId), ...connected.map(({ node }) => node)]);
    const kept = [...this.#met].filter((node) => there.has(node));
    if (kept.length < this.#met.size) this.#met = new Set(kept);
    const said = Object.entries(this.#said).filter(([node]) => there.has(node));
    if (said.length < Object.keys(this.#said).length) this.#said = Object.fromEntries(said);
  }
}
