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

/** Returns the value of `--confirm-policy-change` that allows a node to weaken this version of the setting. */
export const formatConfirmation = (setting: PolicySetting, version: number): string => `${setting}:${version}`;
