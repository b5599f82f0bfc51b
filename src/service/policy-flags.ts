/** Derives the safety settings that a node reports to its cluster from the options of its store. */
import { describeRedaction } from '../otlp/redaction/recorded-redaction.ts';
import type { Redactor } from '../otlp/redaction/redactor.ts';
import type { PolicyFlags } from '../replication/policy/policy-conflicts.ts';

export interface PolicyOptions {
  /** Removes sensitive data from spans before they are stored. If absent or null, spans are stored unchanged. */
  readonly redactor?: Redactor | null;
  readonly hasAuth?: boolean;
  readonly requiresClientCertificates?: boolean;
  /** The result can change when the `--auth` file is reloaded. */
  readonly hasTenants?: () => boolean;
  /** The values of `--confirm-policy-change`. */
  readonly policyConfirmations?: readonly string[];
}

export function createPolicyFlagSource(options: PolicyOptions): () => PolicyFlags {
  const {
    redactor,
    hasAuth = false,
    requiresClientCertificates = false,
    hasTenants,
    policyConfirmations = [],
  } = options;
  const redaction = describeRedaction(redactor?.rules ?? null);
  const createFlags = (tenants: boolean): PolicyFlags => ({
    policy: { auth: hasAuth, 'client-certificates': requiresClientCertificates, tenants, redaction },
    confirmations: policyConfirmations,
  });
  const [withTenants, withoutTenants] = [createFlags(true), createFlags(false)];
  return () => (hasTenants?.() === true ? withTenants : withoutTenants);
}
