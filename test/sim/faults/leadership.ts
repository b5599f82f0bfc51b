/**
 * Leadership transfers that an operator requests through any node, regardless of other faults.
 * Violations are named after the invariants in test/sim/invariants.ts.
 */
import { toError, QuorateError } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import { pickNode, type FaultContext } from './context.ts';

/** The request's deadline on a clock that runs 10% slow, plus a margin. */
const timeoutMs = limits.transferDeadlineMs * 1.1 + 1_000;

export function transferLeadership(ctx: FaultContext): void {
  const node = pickNode(ctx);
  const target = ctx.random.chance(0.3) ? null : pickNode(ctx).id;
  const { boot } = node;
  if (boot?.store == null) return;
  const { store, process } = boot;
  const startMs = ctx.scheduler.nowMs;
  ctx.record(`asked to make ${target ?? 'another one'} the leader`, node);
  const cancel = ctx.scheduler.after(timeoutMs, () => {
    if (process.hasRunSince(startMs))
      ctx.reportViolation(`L2: ${node.id} stayed up but did not respond to a leadership transfer request`);
  });
  store.cluster.transferLeadership(target).then(
    ({ leader, term }) => {
      if (!process.alive) return;
      cancel();
      ctx.record(`${leader} leads term ${term}`);
    },
    (error: unknown) => {
      if (!process.alive) return;
      cancel();
      if (!(error instanceof QuorateError))
        ctx.reportViolation(`L6: a leadership transfer on ${node.id} failed with ${toError(error).stack}`);
    },
  );
}
