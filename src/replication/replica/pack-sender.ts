/**
 * Sends whole packs to a follower whose missing entries are packed, so that the leader does not rebuild them (rule P6
 * in docs/protocol.md). A pack usually ends after the range that the Raft core asked for. Sending more is safe, because
 * packed entries are committed. The following ranges then omit the entries that are already in flight.
 */
import type { AppendRange } from '../../raft/message.ts';
import { asIndex, type LogIndex, type LogPosition, type ReplicaId, toNodeId } from '../../raft/types.ts';
import type { PackInfo } from '../../store/packs/pack-catalog.ts';
import type { PackedLogStore } from '../../store/packs/packed-log-store.ts';
import type { PeerLink } from '../transport/peer-link.ts';

export interface PackSenderOptions {
  readonly packs: Pick<PackedLogStore, 'catalog' | 'readIntactPack'>;
  readonly link: PeerLink;
}

/** The state of one replication session. */
interface PackTransfer extends Pick<AppendRange, 'term' | 'session'> {
  /** The end of the last range that the core asked for. */
  requestedThrough: LogIndex;
  /** The end of the last pack that was sent, or null if there is none or the core has since retransmitted. */
  sentEnd: LogPosition | null;
  /** The end of the last pack that the follower could not read. Entries up to here are sent as ordinary appends. */
  rejectedThrough: LogIndex;
}

export class PackSender {
  readonly #options: PackSenderOptions;
  readonly #transfers = new Map<ReplicaId, PackTransfer>();

  constructor(options: PackSenderOptions) {
    this.#options = options;
    options.link.register({
      'pack-rejected': ({ index }, { replica }) => {
        const transfer = this.#transfers.get(replica);
        if (transfer !== undefined) transfer.rejectedThrough = this.#options.packs.catalog.find(index)?.last ?? index;
      },
    });
  }

  /** Returns the first pack that has entries of the range and can be sent to its follower, or null. */
  findPack(range: AppendRange): PackInfo | null {
    const { packs } = this.#options;
    const { previousIndex, lastIndex } = range;
    if (previousIndex >= Math.min(lastIndex, packs.catalog.last)) return null;
    const { rejectedThrough } = this.#getTransfer(range);
    const infos = packs.catalog.list(previousIndex + 1, lastIndex);
    return infos.find(({ state, last }) => state === 'packed' && last > rejectedThrough) ?? null;
  }

  /**
   * Returns the part of a range that no pack in flight covers, or null if there is none. Call this before each message,
   * in order. A range that does not continue the previous one is a retransmission, and is returned whole.
   */
  omitSentEntries(range: AppendRange): AppendRange | null {
    if (range.lastIndex === range.previousIndex) return range;
    const transfer = this.#getTransfer(range);
    if (range.previousIndex !== transfer.requestedThrough) transfer.sentEnd = null;
    transfer.requestedThrough = range.lastIndex;
    const { sentEnd } = transfer;
    if (sentEnd === null || sentEnd.index <= range.previousIndex) return range;
    if (sentEnd.index >= range.lastIndex) return null;
    return { ...range, previousIndex: sentEnd.index, previousTerm: sentEnd.term };
  }

  /** Resolves with null if the pack is corrupt or has been dropped. */
  read(info: PackInfo): Promise<Uint8Array | null> {
    return this.#options.packs.readIntactPack(info);
  }

  /** Returns false if the transport rejects the message. The pack must hold the entry after `range.previousIndex`. */
  send(range: AppendRange, info: PackInfo, payload: Uint8Array): boolean {
    const { type: _type, lastIndex: _lastIndex, ...fields } = range;
    const isSent = this.#options.link.send(toNodeId(range.to), { kind: 'packed-append', ...fields, payload }, 'bulk');
    if (isSent) this.#getTransfer(range).sentEnd = info.end;
    return isSent;
  }

  #getTransfer({ to, term, session }: AppendRange): PackTransfer {
    const current = this.#transfers.get(to);
    if (current?.term === term && current.session === session) return current;
    const transfer = { term, session, requestedThrough: asIndex(0), sentEnd: null, rejectedThrough: asIndex(0) };
    this.#transfers.set(to, transfer);
    return transfer;
  }
}
