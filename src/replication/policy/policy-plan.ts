/** Computes the record that the leader proposes, from the flags that the voters report (rule SP1 in docs/protocol.md). */
import { isDeepStrictEqual } from 'node:util';
import { policySettings } from '../../common/safety-policy.ts';
import type { LogIndex, PolicyRecord, RecordedRedaction } from '../../raft/types.ts';
import { listConflicts, type PolicyFlags } from './policy-conflicts.ts';
import type { PolicyReport } from '../transport/transport.ts';

/** The part of a node's report that concerns the safety settings. */
export type SafetyReport = Omit<PolicyReport, 'settings' | 'sizeCutoff'>;

/** `voters` has null for a voter that has not reported. The result equals `record` if there is nothing to propose. */
export function planPolicyRecord(
  record: PolicyRecord,
  voters: readonly (SafetyReport | null)[],
  lastIndex: LogIndex,
): PolicyRecord {
  const reports = voters.filter((flags) => flags !== null);
  const hadTenants = record.hadTenants || reports.some((flags) => flags.policy.tenants);
  const candidate = reports[0]?.policy;
  if (candidate === undefined || !voters.every((report) => report?.isDurable)) return { ...record, hadTenants };
  const weakened = new Set(reports.flatMap((flags) => listConflicts(record, flags)).map(({ setting }) => setting));
  let { policy, versions } = record;
  // Settings change independently, so that a disagreement about one does not leave the others unprotected.
  for (const setting of policySettings) {
    const value = candidate[setting];
    if (weakened.has(setting) || isDeepStrictEqual(policy[setting], value)) continue;
    if (!reports.every((flags) => isDeepStrictEqual(flags.policy[setting], value))) continue;
    policy = { ...policy, [setting]: value };
    versions = { ...versions, [setting]: versions[setting] + 1 };
  }
  return {
    ...record,
    policy,
    versions,
    hadTenants,
    history: policy === record.policy ? record.history : [...record.history, policy],
    preUpgradeRedactions: record.preUpgradeRedactions ?? listDistinctRedactions(reports),
    preUpgradeIndex:
      record.preUpgradeIndex ?? (reports.some((report) => report.hasPreUpgradeBlocks) ? null : lastIndex),
  };
}

const listDistinctRedactions = (reports: readonly PolicyFlags[]): RecordedRedaction[] =>
  reports
    .map(({ policy }) => policy.redaction)
    .filter((rules, index, all) => all.findIndex((other) => isDeepStrictEqual(other, rules)) === index);
