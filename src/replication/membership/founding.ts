/**
 * How a cluster begins (rule B1). An empty node never votes and never campaigns. It asks every member of `--cluster`.
 *
 * - If all of them are connected and empty, the node with the lowest id creates the cluster. Every member syncs the
 *   founding record before it takes part in an election.
 * - If one of them already belongs to a cluster, the empty node waits until the leader adds it. Otherwise two emptied
 *   disks of three could elect each other and erase the data of the third.
 */
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Random } from '../../platform/random.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import type { BootstrapRecord, Hello, PeerMessage } from '../transport/transport.ts';
import { type Mode, type NodeId, toNodeId, type ReplicaId } from '../../raft/types.ts';
import { type FormatRange, formatLevelOfModes } from '../../raft/format-level.ts';
import { manualPage } from '../../common/program-files.ts';

export interface FounderOptions {
  readonly self: ReplicaId;
  /** The cluster that the hard state names. It is set without a founding record if the log is lost. */
  readonly clusterId: string | null;
  /** The format levels that this node reads. */
  readonly formats: FormatRange;
  /** `--mode` of this node. All nodes must agree on it (rule H13). */
  readonly mode?: Mode | null;
  /** All of `--cluster`, this node included. */
  readonly members: ReadonlyMap<NodeId, string>;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly link: PeerLink;
  /** Makes this node a member of the cluster: syncs the founding record, and starts the replica. */
  readonly joinCluster: (founding: BootstrapRecord) => Promise<void>;
}

/** A member needs a moment to send the founding record. Only a longer wait is worth a warning. */
const timeoutMs = 3_000;

export class Founder {
  readonly #options: FounderOptions;
  readonly #members: readonly NodeId[];
  readonly #connected = new Map<NodeId, Hello>();
  #joining = false;
  #waiting: string | null = null;

  constructor(options: FounderOptions) {
    this.#options = options;
    this.#members = [...options.members.keys()];
    options.link.register({ found: (offer) => void this.#receive(offer) });
    this.#consider();
  }

  /** Why this node does not belong to a cluster yet, for status and readiness. */
  get waiting(): string {
    return this.#waiting ?? `waiting for all nodes of the new cluster: start ${this.#members.join(', ')}`;
  }

  peerUp(hello: Hello): void {
    this.#connected.set(hello.node, hello);
    this.#consider();
  }

  peerDown(node: NodeId): void {
    this.#connected.delete(node);
  }

  /**
   * A member offers its founding record. This node accepts the record if it lists this very incarnation, or if the
   * member says that this incarnation was added later.
   */
  async #receive(message: PeerMessage & { readonly kind: 'found' }): Promise<void> {
    const { founding, admits } = message;
    const { self, clusterId, logger } = this.#options;
    if (this.#joining || !(founding.voters.includes(self) || admits === self)) return;
    if (clusterId !== null && clusterId !== founding.clusterId) return;
    this.#joining = true;
    logger.info(
      { clusterId: founding.clusterId },
      admits === null ? 'this node is a member of the new cluster' : 'this node was added to the cluster',
    );
    await this.#options.joinCluster(founding);
  }

  #consider(): void {
    if (this.#joining) return;
    const { self, clusterId, random } = this.#options;
    const node = toNodeId(self);
    const members = this.#members;
    const others = members.filter((member) => member !== node);
    const founded = [...this.#connected.values()].find((hello) => hello.clusterId !== null);
    if (clusterId !== null) {
      this.#wait(
        `this node belongs to cluster ${clusterId} but lost its log: waiting for another member. Start the other nodes`,
      );
      return;
    }
    if (founded !== undefined) {
      this.#wait(
        members.length > 0
          ? `the data directory of this node is empty, and ${founded.node} belongs to cluster ${founded.clusterId}: waiting for the leader ` +
              `to add this node again. After \`quorate recover\`, run \`quorate cluster add ${node}\` (${manualPage('recover')})`
          : `waiting to be added to cluster ${founded.clusterId}: run \`quorate cluster add ${node}\` with the --url of any member`,
      );
      return;
    }
    if (members.length === 0) {
      this.#wait('waiting for the node at --join: start it, or correct the address');
      return;
    }
    if (!others.every((other) => this.#connected.has(other))) return;
    const mode = this.#options.mode ?? 'cp';
    const disagrees = others.find((other) => (this.#connected.get(other)?.mode ?? 'cp') !== mode);
    if (disagrees !== undefined) {
      this.#wait(
        `this node has --mode ${mode}, but ${disagrees} has --mode ${mode === 'ap' ? 'cp' : 'ap'}: give the same --mode to all nodes of the new cluster`,
      );
      return;
    }
    const formats = [this.#options.formats, ...others.flatMap((other) => this.#connected.get(other)?.formats ?? [])];
    const formatLevel = Math.min(...formats.map(({ newest }) => newest));
    if (mode === 'ap' && formatLevel < formatLevelOfModes) {
      this.#wait('mode ap needs Quorate 0.3 or newer on every node of the new cluster: upgrade them, or use --mode cp');
      return;
    }
    if (members.toSorted()[0] !== node) return;
    this.#joining = true;
    const voters = [self, ...others.flatMap((other) => this.#connected.get(other)?.replica ?? [])].toSorted();
    const minted: BootstrapRecord = {
      clusterId: Buffer.from(random.bytes(16)).toString('hex'),
      voters,
      formatLevel,
      modeEpoch: mode === 'ap' ? 1 : 0,
    };
    this.#options.logger.info({ ...minted, mode }, 'this node founded the cluster');
    void this.#options.joinCluster(minted);
  }

  #wait(message: string): void {
    if (this.#waiting === message) return;
    this.#waiting = message;
    this.#options.clock.after(timeoutMs, () => {
      if (!this.#joining && this.#waiting === message) this.#options.logger.warn({}, message);
    });
  }
}
