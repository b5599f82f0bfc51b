/** Faults that interrupt a state transfer, which is too short for random faults to hit it often. */
import type { DeletionClients } from '../deletion-clients.ts';
import { listIndexes } from '../pack-view.ts';
import type { SimNode } from '../sim-node.ts';
import type { FaultContext } from './context.ts';
import { crash, crashAtEffect, pause, stopCleanly } from './process.ts';

export interface Transfer {
  readonly receiver: SimNode;
  readonly donor: SimNode;
  readonly phase: 'windows' | 'log';
}

/** Called when a donor receives the first request of a phase. */
export function interruptTransfer(ctx: FaultContext, transfer: Transfer, deletions: DeletionClients): void {
  const { receiver, donor, phase } = transfer;
  ctx.schedule(0, () => deleteStoredTrace(ctx, donor, deletions));
  // An interrupted copy of the index starts over, so most of them must be left to finish.
  if (!ctx.random.chance(phase === 'windows' ? 0.25 : 0.6)) return;
  const interrupt = ctx.random.pick<() => void>([
    () => crashAtEffect(ctx, receiver),
    () => crashAtEffect(ctx, receiver),
    () => crash(ctx, receiver, 'power'),
    () => stopCleanly(ctx, receiver),
    // Lets a trim or a purge on the donor overtake the transfer.
    () => pause(ctx, receiver),
    () => crash(ctx, donor, 'process'),
  ]);
  ctx.schedule(ctx.random.between(0, 60), () => {
    if (!ctx.isSuppressed()) interrupt();
  });
}

function deleteStoredTrace(ctx: FaultContext, { id, view }: SimNode, deletions: DeletionClients): void {
  const indexes = view.packs.packs.flatMap(listIndexes);
  const payloads = indexes.flatMap((index) => view.entry(index)?.payload ?? []);
  const traces = deletions.findLongLivedTraces(payloads).slice(0, 1);
  if (traces.length > 0 && ctx.random.chance(0.7)) deletions.deleteNow(id, traces);
}
