/**
 * Switches the mode of a running cluster (rule H9): the leader puts the next epoch into the log, and every node follows
 * once it has applied that entry. An operator can ask any node.
 */
import type { Logger } from '../../common/logger.ts';
import { formatLevelOfModes } from '../../raft/format-level.ts';
import type { Mode } from '../../raft/types.ts';
import type { Replica } from '../replica/replica.ts';
import type { HardStateFile } from '../../store/log/hard-state.ts';
import { type LogMetadataTracker, isAp } from '../../store/log/log-metadata.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import type { ModeChange, ModeChangeResult } from '../transport/transport.ts';
import type { LeaderRequests } from './leader-requests.ts';

export interface ModeSwitchOptions {
  readonly logger: Logger;
  readonly replica: Replica;
  readonly facts: LogMetadataTracker;
  readonly hardState: HardStateFile;
  readonly link: PeerLink;
  readonly requests: LeaderRequests;
}

const unavailable = (message: string): ModeChangeResult => ({
  outcome: 'refused',
  code: 'unavailable',
  sentence: message,
});
const noLeader = unavailable(
  'this node cannot reach a leader, so the mode was not changed: retry, or ask another node',
);
const notKnown = 'the mode may have changed or not: look at `quorate cluster status`, then retry if needed';
const noAnswer = unavailable(`the leader did not answer in time, so ${notKnown}`);

export class ModeSwitch {
  readonly #options: ModeSwitchOptions;

  constructor(options: ModeSwitchOptions) {
    this.#options = options;
    options.link.register({
      'change-mode': ({ requestId, change }, from) =>
        options.link.send(from.node, { kind: 'mode-changed', requestId, result: this.#beginHere(change) }),
    });
  }

  /**
   * Resolves once this node acknowledges by the new mode. Rejects with `conflict`, or with `unavailable`; then the
   * mode may still change.
   */
  change(change: ModeChange): Promise<void> {
    const { hardState, requests } = this.#options;
    return requests.change<ModeChangeResult>(
      {
        here: () => this.#beginHere(change),
        message: (requestId) => ({ kind: 'change-mode', requestId, change }),
        noLeader,
        noAnswer,
      },
      ({ epoch }) => (hardState.state?.modeEpoch ?? 0) >= epoch,
      `this takes longer than usual: ${notKnown}`,
    );
  }

  /** Begins a change, if this node is the leader. */
  #beginHere({ mode, expected }: ModeChange): ModeChangeResult {
    const { replica, facts, logger } = this.#options;
    if (replica.status.role !== 'leader') return noLeader;
    const { modeEpoch: epoch } = facts.current;
    const inForce: Mode = isAp(facts.current) ? 'ap' : 'cp';
    if (expected !== null && expected !== epoch)
      return {
        outcome: 'refused',
        code: 'conflict',
        sentence: `the mode has changed in the meantime (epoch ${epoch}, mode ${inForce}): look at \`quorate cluster status\`, then retry`,
      };
    if (mode === inForce) return { outcome: 'begun', epoch };
    if (replica.status.formatLevel < formatLevelOfModes)
      return {
        outcome: 'refused',
        code: 'conflict',
        sentence:
          'mode ap needs Quorate 0.3 or newer on every member: upgrade them first. `quorate cluster status` shows their versions',
      };
    const result = replica.control.proposeMode(epoch + 1);
    if (result !== 'appended') return unavailable('the leader is busy, so the mode was not changed: retry');
    logger.info({ mode, epoch: epoch + 1 }, 'an operator switches the mode of the cluster');
    return { outcome: 'begun', epoch: epoch + 1 };
  }
}
