/**
 * The upgrade barrier (rule B5 in docs/protocol.md). This version reads the data of every format level, but writes only
 * at `minWritableFormatLevel` and above. Below it, a node takes part in Raft and in membership changes, and does nothing
 * else until the leader has raised the level. No other code therefore needs to know what an older level allows.
 *
 * The barrier follows the hard state, so a binary that is too old can no longer open the data directory by the time
 * anything is written to it. Once open, the barrier never closes again.
 */
import { QuorateError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import { getManualPagePath } from '../../common/program-files.ts';
import { version } from '../../common/version.ts';
import { listReplicas } from '../../raft/configuration.ts';
import { type FormatRange, minWritableFormatLevel } from '../../raft/format-level.ts';
import { type Configuration, type NodeId, toNodeId } from '../../raft/types.ts';
import type { HardStateFile } from '../../store/log/hard-state.ts';
import type { PeerRegistry } from '../membership/peers.ts';
import type { Hello, PeerRejection } from '../transport/transport.ts';
import { checkPeerFormats } from './peer-formats.ts';

export interface UpgradeBarrierOptions {
  readonly node: NodeId;
  readonly logger: Logger;
  readonly formats: FormatRange;
  readonly hardState: Pick<HardStateFile, 'state'>;
  readonly peers: Pick<PeerRegistry, 'get'>;
  /** Returns null until the replica is running. */
  readonly getConfiguration: () => Configuration | null;
}

export class UpgradeBarrier {
  readonly #options: UpgradeBarrierOptions;
  /** The level at which the barrier opens. */
  readonly #requiredLevel: number;
  /** The versions of the members whose last handshake was rejected because they are too old. */
  readonly #outdatedVersions = new Map<NodeId, string>();
  #loggedReason: string | null = null;

  constructor(options: UpgradeBarrierOptions) {
    this.#options = options;
    // Tests create old data with nodes that read only older levels. Such a node writes at its newest level.
    this.#requiredLevel = Math.min(minWritableFormatLevel, options.formats.newest);
  }

  get #level(): number {
    return this.#options.hardState.state?.formatLevel ?? 0;
  }

  get isClosed(): boolean {
    return this.#level < this.#requiredLevel;
  }

  /** Whether a peer has announced that it is past the barrier. */
  hasPassed({ formatLevel }: Hello): boolean {
    return formatLevel !== null && formatLevel >= this.#requiredLevel;
  }

  /** Returns the rejection for a peer with incompatible format levels, or null to admit it. */
  admit(localHello: Hello, peerHello: Hello): PeerRejection | null {
    const { node, version: peerVersion, formats } = peerHello;
    if (formats.newest >= this.#requiredLevel) {
      this.#outdatedVersions.delete(node);
      return checkPeerFormats(localHello, peerHello);
    }
    if (this.#members.includes(node)) this.#outdatedVersions.set(node, peerVersion);
    return {
      code: 'format-level',
      sentence:
        `${node} runs Quorate ${peerVersion}, which is too old to run beside Quorate ${version} on ${localHello.node}: ` +
        `stop every node that runs a release before 1.2.0, and restart it on Quorate ${version} (see ${getManualPagePath('upgrade')})`,
    };
  }

  get #members(): readonly NodeId[] {
    const configuration = this.#options.getConfiguration();
    return configuration === null ? [] : [...new Set(listReplicas(configuration).map(toNodeId))];
  }

  /** What the barrier waits for and what an operator can do, or null if it is open. */
  get reason(): string | null {
    if (!this.isClosed) return null;
    const { node: self, peers } = this.#options;
    const missing = this.#members.filter((node) => node !== self && peers.get(node)?.connected !== true);
    const problem = `the cluster's data is at format level ${this.#level}, and must be upgraded`;
    if (missing.length === 0) return `${problem}: waiting for a leader that is connected to all members`;
    const names = missing.map((node) => {
      const outdatedVersion = this.#outdatedVersions.get(node);
      return outdatedVersion === undefined ? node : `${node} (which runs Quorate ${outdatedVersion})`;
    });
    return (
      `${problem}, which requires all members: start ${names.join(' and ')} on Quorate ${version}. ` +
      `If a member is permanently lost, remove it with \`quorate cluster remove ID\`, or use \`quorate recover\` if a majority is (see ${getManualPagePath('upgrade')})`
    );
  }

  /** The error for requests, or null if the barrier is open. */
  get error(): QuorateError | null {
    const { reason } = this;
    return reason === null ? null : new QuorateError('not-ready', reason);
  }

  /** Logs each new reason. Called periodically. */
  poll(): void {
    const { reason } = this;
    if (reason !== null && reason !== this.#loggedReason)
      this.#options.logger.warn({ reason }, 'waiting for the format upgrade');
    this.#loggedReason = reason;
  }
}
