/**
 * Switches the mode of a running cluster (rule H9 in docs/protocol.md). The leader appends the next epoch to the log,
 * and each node switches when it applies that entry. An operator can send the request to any node.
 */
import { QuorateError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import type { Mode } from '../../raft/types.ts';
import type { Replica } from '../replica/replica.ts';
import type { HardStateFile } from '../../store/log/hard-state.ts';
import { type LogMetadataTracker, isApMode } from '../../store/log/log-metadata.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import type { ModeChange, ModeChangeResult } from '../transport/transport.ts';
import { createRefusal, type LeaderRequestRouter } from './leader-requests.ts';

export interface ModeSwitchOptions {
  readonly logger: Logger;
  readonly replica: Replica;
  readonly metadata: LogMetadataTracker;
  readonly hardState: HardStateFile;
  readonly link: PeerLink;
  readonly requestRouter: LeaderRequestRouter;
}

const rejectAsUnavailable = (message: string): ModeChangeResult => createRefusal('unavailable', message);
const noLeaderResult = rejectAsUnavailable(
  'no leader is reachable, so the mode was not changed: retry or try another node',
);
const unconfirmedResult = rejectAsUnavailable(
  'the leader could not confirm the current mode with a majority: retry or try another node',
);
const unknownOutcomeMessage =
  'the mode may or may not have changed. Check `quorate cluster status` and retry if needed';
const timeoutResult = rejectAsUnavailable(`timed out waiting for the leader: ${unknownOutcomeMessage}`);

export class ModeSwitch {
  readonly #options: ModeSwitchOptions;

  constructor(options: ModeSwitchOptions) {
    this.#options = options;
    options.link.register({
      'change-mode': ({ requestId, change }, from) =>
        void this.#startChange(change).then((result) =>
          options.link.send(from.node, { kind: 'mode-changed', requestId, result }),
        ),
    });
  }

  /**
   * Resolves once this node acknowledges in the new mode. Rejects with `conflict`, or with `unavailable`, in which case
   * the mode may still change.
   */
  async change(change: ModeChange): Promise<void> {
    const { hardState, requestRouter } = this.#options;
    await requestRouter.requestChange<ModeChangeResult>(
      {
        executeLocally: () => this.#startChange(change),
        createMessage: (requestId) => ({ kind: 'change-mode', requestId, change }),
        noLeaderResult,
        timeoutResult,
      },
      ({ epoch }) => (hardState.state?.modeEpoch ?? 0) >= epoch,
      `timed out waiting for the mode switch: ${unknownOutcomeMessage}`,
    );
    // Other requests may have advanced the epoch after a new leader overwrote this one's entry (rule G5).
    if (isApMode({ modeEpoch: hardState.state?.modeEpoch ?? 0 }) !== (change.mode === 'ap'))
      throw new QuorateError(
        'conflict',
        'the mode was changed concurrently: check `quorate cluster status`, then retry',
      );
  }

  /** Starts a change if this node is the leader. */
  async #startChange(change: ModeChange, hasPassedBarrier = false): Promise<ModeChangeResult> {
    const { mode, expected: expectedEpoch } = change;
    const { replica, metadata, logger, requestRouter } = this.#options;
    if (replica.status.role !== 'leader') return noLeaderResult;
    const { modeEpoch: epoch } = metadata.current;
    const currentMode: Mode = isApMode(metadata.current) ? 'ap' : 'cp';
    if (expectedEpoch !== null && expectedEpoch !== epoch)
      return createRefusal(
        'conflict',
        `the mode was changed concurrently (now ${currentMode}, epoch ${epoch}): check \`quorate cluster status\`, then retry`,
      );
    if (mode === currentMode) {
      if (hasPassedBarrier) return { outcome: 'begun', epoch };
      return (await requestRouter.awaitBarrier()) ? this.#startChange(change, true) : unconfirmedResult;
    }
    const result = replica.controlProposer.proposeMode(epoch + 1);
    if (result !== 'appended') return rejectAsUnavailable('the leader is busy, so the mode was not changed: retry');
    logger.info({ mode, epoch: epoch + 1 }, 'switching cluster mode');
    return { outcome: 'begun', epoch: epoch + 1 };
  }
}
