/**
 * Membership changes that an operator requests during other faults. `FaultAtlas` rules out those that risk the quorum.
 * Violations are named after the invariants in test/sim/invariants.ts.
 */
import { QuorateError } from '../../../src/common/errors.ts';
import type { ConfigurationChange } from '../../../src/raft/configuration.ts';
import { type Configuration, toNodeId, type ReplicaId, toReplicaId } from '../../../src/raft/types.ts';
import type { SimNode } from '../sim-node.ts';
import type { FaultContext } from './context.ts';

/** How long after its deadline a request may still be in flight to a leader. */
const inFlightSeconds = 10;
const minVoters = 3;

export function addMember(ctx: FaultContext): void {
  const node = pickNonVoter(ctx);
  if (node !== undefined) requestChange(ctx, `add ${node.id}`, node, null, createAddChange(node, null));
}

/** Replaces a voter with a node that is not a member. */
export function replaceMember(ctx: FaultContext): void {
  const node = pickNonVoter(ctx);
  const leaving = ctx.random.pick(ctx.getVoters());
  if (node === undefined || node === leaving) return;
  requestChange(ctx, `replace ${leaving.id} by ${node.id}`, node, leaving, createAddChange(node, leaving));
}

export function removeMember(ctx: FaultContext): void {
  const node = ctx.random.pick(ctx.getVoters());
  if (ctx.getVoters().length <= minVoters) return;
  requestChange(ctx, `remove ${node.id}`, node, null, (configuration) => {
    const replica = findVoter(configuration, node);
    return replica === undefined ? null : { kind: 'remove', replica };
  });
}

function pickNonVoter(ctx: FaultContext): SimNode | undefined {
  const voters = ctx.getVoters();
  const candidates = ctx.nodes.filter((node) => !voters.includes(node) && !ctx.atlas.banned.has(node.id));
  return candidates[ctx.random.below(Math.max(1, candidates.length))];
}

const findVoter = (configuration: Configuration, node: SimNode): ReplicaId | undefined =>
  configuration.voters.find((voter) => toNodeId(voter) === node.id);

function createAddChange(
  node: SimNode,
  leaving: SimNode | null,
): (configuration: Configuration) => ConfigurationChange | null {
  return (configuration) => {
    const incarnation = node.view.hardState()?.incarnation;
    const replaces = leaving === null ? null : findVoter(configuration, leaving);
    if (incarnation === undefined || replaces === undefined) return null;
    return { kind: 'add', replica: toReplicaId(node.id, incarnation), replaces, addresses: {} };
  };
}

function requestChange(
  ctx: FaultContext,
  description: string,
  node: SimNode,
  replaces: SimNode | null,
  change: (configuration: Configuration) => ConfigurationChange | null,
): void {
  const store = ctx.random.pick(ctx.getVoters()).store;
  if (store?.cluster.replicaStatus == null || !ctx.atlas.canChangeMembership(change)) return;
  ctx.record(description, node);
  const request = ctx.configurations.beginRequest(change);
  const finish = (): void => void ctx.scheduler.after(1_000 * inFlightSeconds, request.end);
  const kind = description.startsWith('remove') ? 'remove' : 'add';
  store.cluster
    .changeMembers({ kind, node: node.id, replaces: replaces?.id ?? null, expected: null })
    .then(finish, (error: unknown) => {
      finish();
      if (!(error instanceof QuorateError)) ctx.reportViolation(`L6: ${description} failed: ${String(error)}`);
    });
}
