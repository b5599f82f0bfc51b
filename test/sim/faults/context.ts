/** The definition of a fault, and the context through which it acts on the cluster. */
import type { ConfigurationTracker } from '../configuration-tracker.ts';
import type { FaultAtlas } from '../fault-atlas.ts';
import type { ViolationMessage } from '../invariants.ts';
import type { SimLinks } from '../links.ts';
import type { SimRandom } from '../platform/random.ts';
import type { SimScheduler } from '../platform/scheduler.ts';
import type { SimNode } from '../sim-node.ts';

export interface FaultContext {
  readonly nodes: readonly SimNode[];
  readonly links: SimLinks;
  readonly scheduler: SimScheduler;
  readonly atlas: FaultAtlas;
  /** A random stream dedicated to this fault, so that omitting one fault does not change the others. */
  readonly random: SimRandom;
  /** Records an action, and the nodes that it affects, in the journal. */
  readonly record: (description: string, ...nodes: readonly SimNode[]) => void;
  /** Schedules a follow-up, typically a recovery. It is skipped if the fault phase has ended by then. */
  readonly schedule: (delayMs: number, action: () => void) => void;
  /** Starts a node that is down, unless it must stay down. */
  readonly startNode: (node: SimNode) => void;
  /** Returns the voters of the latest committed configuration. */
  readonly getVoters: () => readonly SimNode[];
  readonly configurations: ConfigurationTracker;
  /** Returns the highest index known to be committed. */
  readonly getCommitIndex: () => number;
  /**
   * Nodes report to their peers how often they have written their hard state. Returns the highest count of `node` that
   * all other voters have received since their own last start, or 0 if one of them has received none.
   */
  readonly getObservedCounter: (node: SimNode) => number;
  /** Tells the checker that spans held only by this node's local log are lost, so that reads need not return them. */
  readonly onLocalLogLost: (node: SimNode) => void;
  /** Suppresses new random faults for this long, as well as follow-up faults that check `isSuppressed`. */
  readonly suppressFaults: (durationMs: number) => void;
  readonly isSuppressed: () => boolean;
  readonly reportViolation: (message: ViolationMessage) => void;
}

export interface Fault {
  readonly name: string;
  /** Relative probability of being drawn. 0 for faults that are only triggered by events. */
  readonly weight: number;
  readonly inject: (context: FaultContext) => void;
}

export function pickNode(ctx: FaultContext): SimNode {
  return ctx.random.pick(ctx.nodes);
}

export function findLeader(ctx: FaultContext): SimNode | undefined {
  return ctx.nodes.find((node) => node.store?.cluster.replicaStatus?.role === 'leader');
}

export function withLeader(ctx: FaultContext, action: (node: SimNode) => void): void {
  const leader = findLeader(ctx);
  if (leader !== undefined) action(leader);
}
