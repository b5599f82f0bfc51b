/**
 * Fetches expiry markers from the other voters (rule P14 in docs/protocol.md). An index that was built from a trimmed
 * log cannot derive them, and would present a partly expired trace as whole.
 */
import { QuorateError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import { BackgroundJob } from '../../platform/background-job.ts';
import type { Platform } from '../../platform/platform.ts';
import { waitUntil } from '../../platform/timers.ts';
import { asIndex, type NodeId, type ReplicaId, toNodeId } from '../../raft/types.ts';
import { ExpiryMarkers } from '../../store/index/expiry-markers.ts';
import { postingBucketCount } from '../../store/index/postings.ts';
import type { TraceIndexer } from '../../store/index/trace-indexer.ts';
import type { Replica } from '../replica/replica.ts';
import type { TransferClient } from './transfer-client.ts';

export interface MarkerFetcherOptions {
  readonly platform: Pick<Platform, 'clock'>;
  readonly logger: Logger;
  readonly self: ReplicaId;
  readonly replica: Pick<Replica, 'configuration' | 'status' | 'isCaughtUp'>;
  readonly index: Pick<TraceIndexer, 'first' | 'generation' | 'lacksMarkers' | 'importMarkers'>;
  readonly transferClient: TransferClient;
}

const retryDelayMs = 1_000;
const maxLookupWaitMs = 1_000;
const pollIntervalMs = 10;

export class MarkerFetcher {
  readonly job: BackgroundJob;
  readonly #options: MarkerFetcherOptions;
  /** When each donor that was tried may be tried again. Infinity once its markers are imported. */
  readonly #retryAtMs = new Map<NodeId, number>();
  /**
   * The end of the log when this node first caught up without markers. If a trace's first stored block is later, any
   * older part had expired entirely before that block arrived, and need not be remembered.
   */
  #caughtUpIndex = Infinity;
  /** The generation of the index to which `#retryAtMs` and `#caughtUpIndex` apply. */
  #generation = 0;

  constructor(options: MarkerFetcherOptions) {
    this.#options = options;
    // A fetch in progress ends when the node stops its transfer client.
    this.job = new BackgroundJob({
      name: 'marker-fetch',
      clock: options.platform.clock,
      logger: options.logger,
      failureMessage: 'failed to fetch expiry markers; will retry',
    });
  }

  /** Called several times per second. */
  poll(): void {
    const { index, transferClient, replica, platform } = this.#options;
    if (this.job.isStopped || this.job.isRunning || !index.lacksMarkers) return;
    if (this.#generation !== index.generation) {
      this.#retryAtMs.clear();
      this.#caughtUpIndex = Infinity;
    }
    this.#generation = index.generation;
    // The configuration of a node that is catching up may lack the voters that have the markers.
    if (replica.isCaughtUp) {
      if (this.#hasAskedAllVoters) return index.importMarkers(new ExpiryMarkers(), { isComplete: true });
      this.#caughtUpIndex = Math.min(this.#caughtUpIndex, replica.status.last);
    }
    const getRetryAtMs = (node: NodeId): number => this.#retryAtMs.get(node) ?? 0;
    const [donor] = transferClient.donors
      .filter((node) => getRetryAtMs(node) <= platform.clock.monotonicMs())
      .toSorted((a, b) => getRetryAtMs(a) - getRetryAtMs(b));
    if (donor === undefined) return;
    this.job.poll(() =>
      this.#fetch(donor).catch((error: unknown) => {
        this.#retryAtMs.set(donor, platform.clock.monotonicMs() + retryDelayMs);
        throw error;
      }),
    );
  }

  get #hasAskedAllVoters(): boolean {
    const { replica, self } = this.#options;
    return replica.configuration.configuration.voters.every(
      (voter) => voter === self || this.#retryAtMs.get(toNodeId(voter)) === Infinity,
    );
  }

  /** A trace whose first stored block is at or below this index may be partly expired without having a marker. */
  get unmarkedThrough(): number {
    const { index } = this.#options;
    if (!index.lacksMarkers) return 0;
    if (this.#generation !== index.generation) return Infinity;
    return this.#hasAskedAllVoters ? 0 : this.#caughtUpIndex;
  }

  async #fetch(donor: NodeId): Promise<void> {
    const { index, transferClient, logger } = this.#options;
    const through = asIndex(index.first - 1);
    const buckets: Uint8Array[] = [];
    let isComplete = true;
    while (buckets.length < postingBucketCount) {
      const chunk = await transferClient.request(donor, { what: 'markers', through, firstBucket: buckets.length });
      if (chunk.parts.length === 0) throw new Error(`the response from ${donor} has no buckets`);
      buckets.push(...chunk.parts);
      isComplete &&= chunk.header.isComplete;
    }
    if (this.#generation !== index.generation) return;
    this.#retryAtMs.set(donor, Infinity);
    index.importMarkers(ExpiryMarkers.fromBuckets(buckets), { isComplete });
    logger.info({ donor, through }, 'fetched the markers of partly expired traces');
  }

  /**
   * Resolves once the index has its markers, or every connected peer has been tried. A node without peers must still
   * serve reads in AP mode, subject to `unmarkedThrough`. Rejects with `not-ready` if the fetch takes long.
   */
  async waitForMarkers(): Promise<void> {
    const { index, transferClient, platform } = this.#options;
    if (!index.lacksMarkers) return;
    const isSettled = (): boolean => {
      this.poll();
      const isTried = (node: NodeId): boolean => this.#generation === index.generation && this.#retryAtMs.has(node);
      return !index.lacksMarkers || transferClient.donors.every(isTried);
    };
    const deadlineMs = platform.clock.monotonicMs() + maxLookupWaitMs;
    if (await waitUntil(platform.clock, isSettled, { deadlineMs, pollIntervalMs })) return;
    throw new QuorateError(
      'not-ready',
      'this node is fetching the list of partly expired traces: retry later or try another node',
    );
  }
}
