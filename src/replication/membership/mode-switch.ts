/**
 * Switches the mode of a running cluster (rule H9 in docs/protocol.md). The leader appends the next epoch to the log,
 * and each node switches when it applies that entry. An operator can send the request to any node.
 */
import type { Logger } from '../../common/logger.ts';
import { minFormatLevelForApMode } from '../../raft/format-level.ts';
import type { Mode } from '../../raft/types.ts';
import type { Replica } from '../replica/replica.ts';
import type { HardStateFile } from '../../store/log/hard-state.ts';
import { type LogMetadataTracker, isApMode } from '../../store/log/log-metadata.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import type { ModeChange, ModeChangeResult } from '../transport/transport.ts';
import type { LeaderRequestRouter } from './leader-requests.ts';

export interface ModeSwitchOptions {
  readonly logger: Logger;
  readonly replica: Replica;
  readonly metadata: LogMetadataTracker;
  readonly hardState: HardStateFile;
  readonly link: PeerLink;
  readonly requestRouter: LeaderRequestRouter;
}

const rejectAsUnavailable = (message: string): ModeChangeResult => ({
  outcome: 'refused',
  code: 'unavailable',
  sentence: message,
});
const noLeaderResult = rejectAsUnavailable(
  'this node cannot reach a leader, so the mode was not changed: retry, or ask another node',
);
const unknownOutcomeMessage =
  'the mode may have changed or not: look at `quorate cluster status`, then retry if needed';
const timeoutResult = rejectAsUnavailable(`the leader did not answer in time, so ${unknownOutcomeMessage}`);

export class ModeSwitch {
  readonly #options: ModeSwitchOptions;

  constructor(options: ModeSwitchOptions) {
    this.#options = options;
    options.link.register({
      'change-mode': ({ requestId, change }, from) =>
        options.link.send(from.node, { kind: 'mode-changed', requestId, result: this.#startChange(change) }),
    });
  }

  /**
   * Resolves once this node acknowledges in the new mode. Rejects with `conflict`, or with `unavailable`, in which case
   * the mode may still change.
   */
  change(change: ModeChange): Promise<void> {
    const { hardState, requestRouter } = this.#options;
    return requestRouter.requestChange<ModeChangeResult>(
      {
        executeLocally: () => this.#startChange(change),
        createMessage: (requestId) => ({ kind: 'change-mode', requestId, change }),
        noLeaderResult,
        timeoutResult,
      },
      ({ epoch }) => (hardState.state?.modeEpoch ?? 0) >= epoch,
      `this takes longer than usual: ${unknownOutcomeMessage}`,
    );
  }

  /** Starts a change if this node is the leader. */
  #startChange({ mode, expected: expectedEpoch }: ModeChange): ModeChangeResult {
    const { replica, metadata, logger } = this.#options;
    if (replica.status.role !== 'leader') return noLeaderResult;
    const { modeEpoch: epoch } = metadata.current;
    const currentMode: Mode = isApMode(metadata.current) ? 'ap' : 'cp';
    if (expectedEpoch !== null && expectedEpoch !== epoch)
      return {
        outcome: 'refused',
        code: 'conflict',
        sentence: `the mode has changed in the meantime (epoch ${epoch}, mode ${currentMode}): look at \`quorate cluster status\`, then retry`,
      };
    if (mode === currentMode) return { outcome: 'begun', epoch };
    if (replica.status.formatLevel < minFormatLevelForApMode)
      return {
        outcome: 'refused',
        code: 'conflict',
        sentence:
          'mode ap needs Quorate 0.3 or newer on every member: upgrade them first. `quorate cluster status` shows their versions',
      };
    const result = replica.controlProposer.proposeMode(epoch + 1);
    if (result !== 'appended') return rejectAsUnavailable('the leader is busy, so the mode was not changed: retry');
    logger.info({ mode, epoch: epoch + 1 }, 'an operator switches the mode of the cluster');
    return { outcome: 'begun', epoch: epoch + 1 };
  }
}
