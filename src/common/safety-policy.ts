/** The settings that make up a cluster's safety policy (docs/safety-policy.md). */

export const authenticationSettings = ['auth', 'client-certificates'] as const;

/** The settings that are either on or off, and control who may see which spans. */
export const accessSettings = [...authenticationSettings, 'tenants'] as const;

/** The settings in `policy` entries. Whether the cluster uses an archive follows from its `archive` entries. */
export const policySettings = [...accessSettings, 'redaction'] as const;
export type PolicySetting = (typeof policySettings)[number];

/** The settings in which a node's flags can fall short of the policy. */
export const conflictSettings = [...policySettings, 'archive'] as const;
export type ConflictSetting = (typeof conflictSettings)[number];

/** The settings that determine when data expires. A node with another value rejects no requests. */
export const retentionSettings = ['retention', 'retention-bytes', 'archive-keep', 'archive-rules'] as const;
export type RetentionSetting = (typeof retentionSettings)[number];

/** The settings that are not recorded, and for which the leader's value applies to the whole cluster. */
export const leaderSettings = [
  'archive',
  'archive-every',
  'archive-proofs',
  'alert-rules',
  'alertmanager',
  'alertmanager-labels',
  'alert-webhook',
  'alert-gateway',
  'alert-gateway-token',
  'prices',
  'watch-changes',
  'change-webhook',
  'service-graph',
  'nats',
  'nats-subject',
] as const;
export type LeaderSetting = (typeof leaderSettings)[number];

/** The values of one node. Null means that the flag is not set. An absent value is not compared. */
export type LeaderSettings = { readonly [Setting in LeaderSetting]?: string | null };

/** The settings whose values clients must not see, because they are digests of secrets, or internal addresses. */
export const opaqueSettings: ReadonlySet<LeaderSetting> = new Set([
  'alert-rules',
  'alertmanager',
  'alertmanager-labels',
  'alert-webhook',
  'alert-gateway',
  'prices',
  'change-webhook',
  'nats',
]);

/** Returns the value of `--confirm-policy-change` that allows a node to weaken this version of the setting. */
export const formatConfirmation = (setting: PolicySetting | RetentionSetting, version: number): string =>
  `${setting}:${version}`;
