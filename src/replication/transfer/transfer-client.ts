/**
 * Requests chunks from donors, one at a time, and verifies their digests. Requests are idempotent, and are resent with
 * exponential backoff, because the transport may drop either message. The donor ignores a request whose response is
 * in transit, and the client does not give up while data is arriving (rule C11 in docs/protocol.md).
 */
import type { Limits } from '../../common/limits.ts';
import { sha256Hex } from '../../platform/digest.ts';
import type { Platform } from '../../platform/platform.ts';
import { Sleeper } from '../../platform/timers.ts';
import type { BootId, NodeId } from '../../raft/types.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import type { PeerRegistry } from '../membership/peers.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import type { PeerMessage, TransferRequest, Transport } from '../transport/transport.ts';
import type { UpgradeBarrier } from '../upgrade/barrier.ts';
import { type Chunk, decodeChunk } from './chunk.ts';

export interface TransferClientOptions {
  readonly platform: Pick<Platform, 'clock'>;
  readonly limits: Pick<Limits, 'transferTimeoutMs'>;
  readonly bootId: BootId;
  readonly barrier: Pick<UpgradeBarrier, 'hasPassed'>;
  readonly link: PeerLink;
  readonly transport: Pick<Transport, 'getReceivedBulkBytes'>;
  readonly peers: Pick<PeerRegistry, 'connected' | 'get'>;
}

/** The donor declined a request, or did not respond. It may succeed later. */
export class DonorUnavailableError extends Error {
  override readonly name = 'DonorUnavailableError';
}

type TransferResponse = PeerMessage & { readonly kind: 'transfer-response' };

const minResendMs = 500;

export class TransferClient {
  readonly #options: TransferClientOptions;
  readonly #sleeper: Sleeper;
  #requestCount = 0;
  #pending: { readonly requestId: string; response: TransferResponse | null } | null = null;
  #lastRoundTripMs = 0;
  #isStopped = false;

  constructor(options: TransferClientOptions) {
    this.#options = options;
    this.#sleeper = new Sleeper(options.platform.clock);
    options.link.register({
      'transfer-response': (response) => {
        if (response.requestId !== this.#pending?.requestId) return;
        this.#pending.response = response;
        this.#sleeper.wake();
      },
    });
  }

  /** The connected peers that can serve requests. The leader comes last, because it is the busiest. */
  get donors(): readonly NodeId[] {
    const { barrier, peers } = this.#options;
    const isLeader = (node: NodeId): boolean => peers.get(node)?.report?.vitals.leadsSinceMs != null;
    return peers.connected
      .filter((hello) => hello.founded && barrier.hasPassed(hello))
      .map(({ node }) => node)
      .toSorted((a, b) => Number(isLeader(a)) - Number(isLeader(b)));
  }

  /** Calls must not overlap. Rejects with `DonorUnavailableError` or `CorruptionError`. */
  async request<Request extends TransferRequest>(donor: NodeId, request: Request): Promise<Chunk<Request['what']>> {
    const { digest, payload } = await this.#exchange(donor, request);
    if (sha256Hex(payload) !== digest) throw new CorruptionError(`chunk from ${donor}`, 'digest mismatch');
    const chunk = decodeChunk(payload);
    const { header } = chunk;
    if (header.what === 'declined') throw new DonorUnavailableError(`${donor} declined: ${header.reason}`);
    if (header.what !== request.what) throw new CorruptionError(`chunk from ${donor}`, `expected ${request.what}`);
    return chunk as Chunk<Request['what']>;
  }

  async #exchange(donor: NodeId, request: TransferRequest): Promise<TransferResponse> {
    const { platform, limits, bootId, link, transport } = this.#options;
    const startMs = platform.clock.monotonicMs();
    this.#requestCount += 1;
    const requestId = `${bootId}-${this.#requestCount}`;
    this.#pending = { requestId, response: null };
    try {
      let deadlineMs = startMs + limits.transferTimeoutMs;
      for (let delayMs = Math.max(minResendMs, 4 * this.#lastRoundTripMs); !this.#isStopped; delayMs *= 2) {
        const remainingMs = deadlineMs - platform.clock.monotonicMs();
        if (remainingMs < 1 || !link.send(donor, { kind: 'transfer-request', requestId, request })) break;
        const receivedBytes = transport.getReceivedBulkBytes(donor);
        await this.#sleeper.sleep(Math.min(delayMs, remainingMs));
        if (this.#pending.response !== null) {
          this.#lastRoundTripMs = platform.clock.monotonicMs() - startMs;
          return this.#pending.response;
        }
        if (transport.getReceivedBulkBytes(donor) !== receivedBytes)
          deadlineMs = platform.clock.monotonicMs() + limits.transferTimeoutMs;
      }
    } finally {
      this.#pending = null;
    }
    this.#lastRoundTripMs = 0;
    throw new DonorUnavailableError(`${donor} did not respond`);
  }

  stop(): void {
    this.#isStopped = true;
    this.#sleeper.wake();
  }
}
