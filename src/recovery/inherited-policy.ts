/** The safety policy that a restored or recovered cluster inherits (rule SP5 in docs/protocol.md). */
import { isDeepStrictEqual } from 'node:util';
import { formatConfirmation, policySettings } from '../common/safety-policy.ts';
import type { LogPosition, PolicyRecord, PolicyState } from '../raft/types.ts';
import { emptyPolicy } from '../replication/policy/policy-conflicts.ts';
import { withoutRetentionValues } from '../replication/policy/retention-plan.ts';
import { getClusterEpoch } from '../store/epoch.ts';
import type { BlockLog } from '../store/log/block-log.ts';
import { toPolicyState } from '../store/log/policy-record.ts';

export const selectNewestPolicy = (states: readonly (PolicyState | null | undefined)[]): PolicyState | null =>
  states
    .filter((state) => state != null)
    .toSorted((a, b) => a.newest.index - b.newest.index)
    .at(-1) ?? null;

/** Returns the newest policy of a log that was opened with all its entries verified. */
export const readNewestPolicy = ({ base, recoveryResult: { newestPolicy } }: BlockLog): PolicyState | null =>
  selectNewestPolicy([base?.facts?.policy, newestPolicy && toPolicyState(newestPolicy)]);

/** Returns `SETTING:VERSION` for each setting that the new cluster's nodes can weaken only with that confirmation. */
export function listInheritedSettings(record: PolicyRecord | null): string[] {
  if (record === null) return [];
  const { policy, versions, retention } = record;
  const { version = 0, value: rules = [] } = retention?.['archive-rules'] ?? {};
  return [
    ...policySettings
      .filter((setting) => !isDeepStrictEqual(policy[setting], emptyPolicy[setting]))
      .map((setting) => formatConfirmation(setting, versions[setting])),
    ...(rules.length > 0 ? [formatConfirmation('archive-rules', version)] : []),
  ];
}

/** A base from a backup or from the leader may have a policy that refers to entries beyond the end of the log. */
export function clampPolicy(state: PolicyState, { index, hash }: LogPosition): PolicyState {
  if (state.newest.index <= index) return state;
  const preUpgradeIndex = (state.preUpgradeIndex ?? 0) > index ? null : state.preUpgradeIndex;
  return { ...state, newest: { index, hash }, preUpgradeIndex };
}

/**
 * Returns the record that binds the cluster `clusterId`, whose inherited log ends at `end`, or null if there is nothing
 * to protect. Of the retention values, only the archive rules are kept: a sole voter changes the others at will.
 */
export function inheritPolicy(state: PolicyState | null, clusterId: string, end: LogPosition): PolicyRecord | null {
  if (state === null || listInheritedSettings(state).length === 0) return null;
  const record = { ...clampPolicy(state, end), epoch: getClusterEpoch(clusterId) };
  if (state.retention === undefined) return record;
  const { confirmedBy: _, ...rules } = state.retention['archive-rules'];
  return { ...record, retention: { ...withoutRetentionValues(state.retention), 'archive-rules': rules } };
}
