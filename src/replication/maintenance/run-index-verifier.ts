/** The check with which the scrub verifies run indexes (rule P15 in docs/protocol.md). */
import type { Logger } from '../../common/logger.ts';
import { KiB, MiB } from '../../common/units.ts';
import type { Clock } from '../../platform/clock.ts';
import { WorkerCrashError } from '../../platform/compute.ts';
import type { PackInfo } from '../../store/packs/pack-catalog.ts';
import { isCurrentFormat } from '../../store/packs/run-records.ts';
import { verifyRunIndexTask } from '../../store/runs/run-builder.ts';
import type { PackerOptions } from './packer.ts';

export interface RunIndexVerifierOptions extends Pick<PackerOptions, 'platform' | 'limits' | 'packs'> {
  readonly logger: Logger;
  /** Whether the node is shutting down, and must not write. */
  readonly isStopped: () => boolean;
}

export class RunIndexVerifier {
  readonly #options: RunIndexVerifierOptions;
  readonly #budget: VerificationBudget;

  constructor(options: RunIndexVerifierOptions) {
    this.#options = options;
    // Recomputing a run occupies a worker for long enough to delay the first queries after a restart.
    this.#budget = new VerificationBudget(options.platform.clock, options.limits.scrubRunIndexDelayMs);
  }

  /**
   * Verifies the index whose run starts with a pack, if there is one. Resolves with false if it is corrupt or wrong.
   * It is then out of use until it has been rebuilt. Of an index in an earlier format, only the checksums are verified.
   */
  async verify(info: PackInfo): Promise<boolean> {
    const { platform, packs, logger, isStopped } = this.#options;
    const [run] = packs.runs.list(info.first, info.first);
    if (run?.first !== info.first) return true;
    const range = { first: run.first, last: run.last };
    const runPacks = packs.runs.listPacks(run);
    const { generation } = platform.compute;
    const chunks = await packs.runs.read(
      run,
      Array.from({ length: run.chunkCount }, (_, chunk) => chunk),
    );
    if (!runPacks.every((pack) => packs.catalog.has(pack))) return true;
    if (chunks === null) {
      if (!packs.runs.isCorrupt(run)) return true;
      logger.warn(range, 'log scrub found a corrupt run index; rebuilding it');
      return false;
    }
    if (!isCurrentFormat(run) || !this.#budget.take(runPacks.reduce((sum, { bytes }) => sum + bytes, 0))) return true;
    const records: (Uint8Array | null)[] = [];
    for (const pack of runPacks) records.push(await packs.readIntactPack(pack));
    if (!records.every((record) => record !== null) || !packs.runs.has(run)) return true;
    if (await platform.compute.run(verifyRunIndexTask, { records, chunks }, { generation }).catch(passIfCrashed))
      return true;
    logger.error(
      range,
      'run index does not match its packs, so queries may have missed spans; rebuilding it. Please report this bug',
    );
    if (!isStopped()) await packs.discardRunIndex(run);
    return false;
  }
}

const bytesPerMs = (128 * KiB) / 1_000;
const burstBytes = 2 * MiB;

/**
 * Recomputing an index costs as much as building it, so this token bucket of pack bytes limits that to 1 or 2% of a
 * core. For the other packs of a pass, the scrub verifies only the checksums of the index.
 */
class VerificationBudget {
  readonly #clock: Clock;
  readonly #startMs: number;
  #emptyAtMs = -Infinity;

  constructor(clock: Clock, delayMs: number) {
    this.#clock = clock;
    this.#startMs = clock.monotonicMs() + delayMs;
  }

  take(bytes: number): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#startMs || this.#emptyAtMs > nowMs) return false;
    this.#emptyAtMs = Math.max(this.#emptyAtMs, nowMs - burstBytes / bytesPerMs) + bytes / bytesPerMs;
    return true;
  }
}

/** After a crash of its worker, the index is one of those whose checksums alone are verified in this pass. */
function passIfCrashed(error: unknown): boolean {
  if (error instanceof WorkerCrashError) return true;
  throw error;
}
