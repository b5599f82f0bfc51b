/**
 * What mode AP promises, looked at from outside (invariants N1 to N8): nothing that a node acknowledged from its own disk is
 * forgotten, by that node at any moment, and by the cluster once it is whole. Only damage to that disk excuses a loss.
 */
import type { Entry, NodeId } from '../../src/raft/types.ts';
import { readLocalBlockId } from '../../src/store/blocks/block-format.ts';
import { decodeMode, isAtOrBefore } from '../../src/store/log/log-metadata.ts';
import type { Consistency } from '../../src/service/consistency.ts';
import type { DiskView } from './disk-view.ts';
import { demand } from './witness.ts';

/** Where a read begins. */
export interface ReadStart {
  readonly event: number;
  /** The newest epoch of the mode in which anybody had acknowledged alone. */
  readonly epoch: number;
}

/** What a read has shown. */
export interface ShownTrace {
  readonly trace: string;
  readonly node: string;
  readonly start: ReadStart;
  readonly consistency: Consistency;
  /** With those that have expired. */
  readonly spanIds: ReadonlySet<string>;
  /** The members that the answer names as unsettled. */
  readonly unsettled: ReadonlySet<string>;
  /** Of the mode, as the node says it. */
  readonly epoch: number;
}

export interface ApWitnessOptions {
  readonly disks: ReadonlyMap<string, DiskView>;
  /** Nodes whose disk was damaged, and which have not caught up since. */
  readonly isHurt: (node: string) => boolean;
  readonly isCommitted: (spanId: string) => boolean;
  /** Of the scheduler. */
  readonly step: () => number;
  /** The run of the process of a node. */
  readonly bootOf: (node: string) => string;
  /** Whether a node is a member as far as anybody knows. Nobody waits for what others take. */
  readonly isMember: (node: string) => boolean;
}

interface OwnSpan {
  /** The own log was damaged since. Others may have the span already, and its own node not yet. */
  isLostAtHome?: true;
  readonly node: string;
  readonly byMember: boolean;
  readonly event: number;
}

export class ApWitness {
  readonly #options: ApWitnessOptions;
  /** The spans that were acknowledged alone, by trace. */
  readonly #acked = new Map<string, Map<string, OwnSpan>>();
  /** The newest own block of each origin in the log. */
  readonly #newest = new Map<string, { readonly start: number; readonly number: number }>();
  /** The newest epoch that each run of a process has applied. */
  readonly #applied = new Map<string, { readonly epoch: number; readonly step: number }>();
  #events = 0;
  #epoch = 0;
  count = 0;

  constructor(options: ApWitnessOptions) {
    this.#options = options;
  }

  /** `node` has acknowledged spans from its own disk. */
  acknowledged(node: string, trace: string, spanIds: readonly string[]): void {
    const disk = this.#options.disks.get(node);
    const epoch = disk?.hardState()?.modeEpoch ?? 0;
    const applied = this.#applied.get(this.#options.bootOf(node)) ?? { epoch, step: 0 };
    demand(epoch % 2 === 1, () => `N1: ${node} acknowledged alone, but its hard state names epoch ${epoch}`);
    // The answer may have left in the very step in which the node applied the switch, right before that.
    // A later epoch in the hard state arrived with an installed base, which is not observed as an applied entry.
    demand(
      applied.epoch % 2 === 1 || applied.epoch < epoch || applied.step === this.#options.step(),
      () => `N1: ${node} acknowledged alone, but has applied epoch ${applied.epoch}`,
    );
    this.#epoch = Math.max(this.#epoch, epoch);
    this.#events += 1;
    const acked = this.#acked.get(trace) ?? new Map<string, OwnSpan>();
    this.#acked.set(trace, acked);
    for (const spanId of spanIds) {
      demand(
        disk?.localLogContains(Buffer.from(spanId, 'hex')) === true || this.#options.isCommitted(spanId),
        () => `N2: ${node} acknowledged span ${spanId}, which is not on its disk`,
      );
      if (!acked.has(spanId)) acked.set(spanId, { node, event: this.#events, byMember: this.#options.isMember(node) });
      this.count += 1;
    }
  }

  /** What a node says of its mode must outlive a crash (rule H6). */
  says(node: string, epoch: number): void {
    const kept = this.#options.disks.get(node)?.hardState()?.modeEpoch ?? 0;
    demand(epoch <= kept, () => `N8: ${node} says that it is in epoch ${epoch}, but its hard state names ${kept}`);
  }

  /** A run of a process applies an entry. */
  applied(node: string, boot: string, { kind, payload }: Entry): void {
    if (kind !== 'mode') return;
    const epoch = decodeMode(payload);
    // After a start it may apply old switches again, which its hard state knows.
    if (epoch > (this.#options.disks.get(node)?.hardState()?.modeEpoch ?? 0))
      this.#applied.set(boot, { epoch, step: this.#options.step() });
  }

  /** A read begins. */
  reads(): ReadStart {
    this.#events += 1;
    return { event: this.#events, epoch: this.#epoch };
  }

  shown({ trace, node, start, consistency, spanIds, unsettled, epoch }: ShownTrace): void {
    const isLinearizable = consistency === 'linearizable';
    demand(
      !isLinearizable || epoch > start.epoch || epoch === 0,
      () =>
        `N4: ${node} calls a read linearizable in epoch ${epoch}, after a node acknowledged alone in epoch ${start.epoch}`,
    );
    for (const [spanId, span] of this.#acked.get(trace) ?? []) {
      if (span.event > start.event || spanIds.has(spanId)) continue;
      demand(
        span.node !== node || span.isLostAtHome === true || this.#options.isHurt(node),
        () => `N3: ${node} does not show span ${spanId}, which it acknowledged alone`,
      );
      demand(
        !isLinearizable || !span.byMember || unsettled.has(span.node) || span.node === node,
        () =>
          `N5: a linearizable read on ${node} lacks span ${spanId}, and does not name ${span.node}, which acknowledged it alone`,
      );
    }
  }

  /** All is well: a read of any node shows every span. */
  shownAtLast(node: string, trace: string, spanIds: ReadonlySet<string>): void {
    for (const [spanId, span] of this.#acked.get(trace) ?? [])
      demand(
        !span.byMember || spanIds.has(spanId),
        () => `N7: span ${spanId}, which ${span.node} acknowledged alone, is not on ${node}`,
      );
  }

  /** What only the disk of `node` had is gone. */
  lost(node: NodeId): void {
    for (const spans of this.#acked.values())
      for (const [spanId, span] of spans) {
        if (span.node !== node) continue;
        span.isLostAtHome = true;
        if (!this.#options.isCommitted(spanId)) spans.delete(spanId);
      }
  }

  /** An entry was applied first. An own block comes into the log once, behind all that its node took before it. */
  committed({ index, payload, kind }: Entry): void {
    const block = kind === 'block' ? readLocalBlockId(payload) : null;
    if (block === null) return;
    const { origin, start, number } = block;
    const newest = this.#newest.get(origin);
    demand(
      newest === undefined || !isAtOrBefore(block, newest),
      () =>
        `N6: entry ${index} is own block ${start}/${number} of ${origin}, but ${newest?.start}/${newest?.number} is in the log already`,
    );
    this.#newest.set(origin, { start, number });
  }
}
