/**
 * Checks the guarantees of AP mode (invariants N1 to N8 in invariants.ts). A span that a node has acknowledged locally
 * is always readable on that node, and on every node once the cluster has healed. Only damage to that node's disk
 * excuses a loss.
 *
 * The mode *epoch* counts mode switches, and is odd in AP mode. A *boot* is one run of a node's process.
 */
import type { Entry, NodeId } from '../../src/raft/types.ts';
import { readLocalBlockId } from '../../src/store/blocks/block-format.ts';
import { decodeMode, isAtOrBefore } from '../../src/store/log/log-metadata.ts';
import type { Consistency } from '../../src/service/views/consistency.ts';
import type { DiskView } from './disk-view.ts';
import { assertInvariant } from './invariant-checker.ts';

/** A snapshot taken when a read starts. */
export interface ReadStart {
  /** Orders the read relative to local acknowledgements. */
  readonly sequence: number;
  /** The latest mode epoch in which any node had acknowledged locally. */
  readonly epoch: number;
  /** Recorded at the start, because a read can wait for a repair, and finish when the node is no longer damaged. */
  readonly isNodeDamaged: boolean;
}

/** The result of a read. */
export interface ObservedRead {
  readonly trace: string;
  readonly node: string;
  readonly start: ReadStart;
  readonly consistency: Consistency;
  /** The returned spans, plus those that were omitted because they have expired. */
  readonly spanIds: ReadonlySet<string>;
  /** The members that the response lists as having an undrained local log. */
  readonly undrainedMembers: ReadonlySet<string>;
  /** The mode epoch that the node reports. */
  readonly epoch: number;
}

export interface ApCheckerOptions {
  readonly disks: ReadonlyMap<string, DiskView>;
  /** True for a node whose disk was damaged and that has not caught up since. */
  readonly isDamaged: (node: string) => boolean;
  readonly isCommitted: (spanId: string) => boolean;
  /** Returns the number of scheduler events so far. */
  readonly getStep: () => number;
  /** Returns the name of the node's current boot. */
  readonly getBootName: (node: string) => string;
  /** Whether the node is a voter or learner. The cluster does not wait for spans accepted by other nodes. */
  readonly isMember: (node: string) => boolean;
}

interface LocallyAckedSpan {
  /**
   * True if the node's local log has since been damaged. The node may then lack the span until it receives it through
   * the Raft log.
   */
  isLostLocally?: true;
  readonly node: string;
  readonly isFromMember: boolean;
  readonly sequence: number;
}

export class ApChecker {
  readonly #options: ApCheckerOptions;
  /** Locally acknowledged spans, by trace and span ID. */
  readonly #acked = new Map<string, Map<string, LocallyAckedSpan>>();
  /** The latest committed local block of each origin, the data directory that wrote it. */
  readonly #latestBlocks = new Map<string, { readonly start: number; readonly number: number }>();
  /** The latest epoch that each boot has applied. */
  readonly #appliedEpochs = new Map<string, { readonly epoch: number; readonly step: number }>();
  #sequence = 0;
  #epoch = 0;
  ackedSpanCount = 0;

  constructor(options: ApCheckerOptions) {
    this.#options = options;
  }

  /** Called when `node` has acknowledged spans locally. */
  onLocalAck(node: string, trace: string, spanIds: readonly string[]): void {
    const disk = this.#options.disks.get(node);
    const epoch = disk?.hardState()?.modeEpoch ?? 0;
    const lastSwitch = this.#appliedEpochs.get(this.#options.getBootName(node)) ?? { epoch, step: 0 };
    assertInvariant(
      epoch % 2 === 1,
      () => `N1: ${node} acknowledged locally, but its hard state records epoch ${epoch}`,
    );
    // There are two exceptions. The hard state can have a later epoch from an installed base, which is not observed as
    // an applied entry. And the node may have responded just before it applied the switch, within the same step.
    assertInvariant(
      lastSwitch.epoch % 2 === 1 || lastSwitch.epoch < epoch || lastSwitch.step === this.#options.getStep(),
      () => `N1: ${node} acknowledged locally, but has applied epoch ${lastSwitch.epoch}`,
    );
    this.#epoch = Math.max(this.#epoch, epoch);
    this.#sequence += 1;
    const acked = this.#acked.get(trace) ?? new Map<string, LocallyAckedSpan>();
    this.#acked.set(trace, acked);
    for (const spanId of spanIds) {
      assertInvariant(
        disk?.localLogContains(Buffer.from(spanId, 'hex')) === true || this.#options.isCommitted(spanId),
        () => `N2: ${node} acknowledged span ${spanId}, which is not on its disk`,
      );
      if (!acked.has(spanId))
        acked.set(spanId, { node, sequence: this.#sequence, isFromMember: this.#options.isMember(node) });
      this.ackedSpanCount += 1;
    }
  }

  /** The mode that a node reports must survive a crash (rule H6 in docs/protocol.md). */
  checkReportedEpoch(node: string, epoch: number): void {
    const persistedEpoch = this.#options.disks.get(node)?.hardState()?.modeEpoch ?? 0;
    assertInvariant(
      epoch <= persistedEpoch,
      () => `N8: ${node} reports epoch ${epoch}, but its hard state records ${persistedEpoch}`,
    );
  }

  /** Called whenever a node applies an entry. */
  onApplied(node: string, boot: string, { kind, payload }: Entry): void {
    if (kind !== 'mode') return;
    const epoch = decodeMode(payload);
    // After a restart, a node may reapply old switches that its hard state already reflects.
    if (epoch > (this.#options.disks.get(node)?.hardState()?.modeEpoch ?? 0))
      this.#appliedEpochs.set(boot, { epoch, step: this.#options.getStep() });
  }

  beginRead(node: string): ReadStart {
    this.#sequence += 1;
    return { sequence: this.#sequence, epoch: this.#epoch, isNodeDamaged: this.#options.isDamaged(node) };
  }

  checkRead({ trace, node, start, consistency, spanIds, undrainedMembers, epoch }: ObservedRead): void {
    const isLinearizable = consistency === 'linearizable';
    assertInvariant(
      !isLinearizable || epoch > start.epoch || epoch === 0,
      () =>
        `N4: ${node} reported a read as linearizable in epoch ${epoch}, after a node acknowledged locally in epoch ${start.epoch}`,
    );
    for (const [spanId, span] of this.#acked.get(trace) ?? []) {
      if (span.sequence > start.sequence || spanIds.has(spanId)) continue;
      const mayBeLost = this.#options.isDamaged(node) || (start.isNodeDamaged && this.#options.isCommitted(spanId));
      assertInvariant(
        span.node !== node || span.isLostLocally === true || mayBeLost,
        () => `N3: ${node} did not return span ${spanId}, which it acknowledged locally`,
      );
      assertInvariant(
        !isLinearizable || !span.isFromMember || undrainedMembers.has(span.node) || span.node === node,
        () =>
          `N5: a linearizable read on ${node} lacks span ${spanId}, and does not name ${span.node}, which acknowledged it locally`,
      );
    }
  }

  /** After all faults have healed, a read on any node must return every span. */
  checkFinalRead(node: string, trace: string, spanIds: ReadonlySet<string>): void {
    for (const [spanId, span] of this.#acked.get(trace) ?? [])
      assertInvariant(
        !span.isFromMember || spanIds.has(spanId),
        () => `N7: span ${spanId}, which ${span.node} acknowledged locally, is not on ${node}`,
      );
  }

  /** Called when the node's local log is lost, along with the spans that were stored only there. */
  onLocalLogLost(node: NodeId): void {
    for (const spans of this.#acked.values())
      for (const [spanId, span] of spans) {
        if (span.node !== node) continue;
        span.isLostLocally = true;
        if (!this.#options.isCommitted(spanId)) spans.delete(spanId);
      }
  }

  /**
   * Called when an entry is applied for the first time. Each local block must enter the Raft log once, in its origin's
   * order.
   */
  onCommitted({ index, payload, kind }: Entry): void {
    const block = kind === 'block' ? readLocalBlockId(payload) : null;
    if (block === null) return;
    const { origin, start, number } = block;
    const latest = this.#latestBlocks.get(origin);
    assertInvariant(
      latest === undefined || !isAtOrBefore(block, latest),
      () =>
        `N6: entry ${index} is local block ${start}/${number} of ${origin}, but ${latest?.start}/${latest?.number} is already in the log`,
    );
    this.#latestBlocks.set(origin, { start, number });
  }
}
