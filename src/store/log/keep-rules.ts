/** Evaluates and compares sets of `--archive-keep` rules. A set maps each tenant and service to a period in days. */
import type { KeepRule } from './archive-record.ts';

/**
 * Returns the period of a service, or Infinity if no rule matches. The rules of the tenant take precedence. An
 * undefined tenant stands for one without rules of its own.
 */
export function findKeepDays(rules: readonly KeepRule[], tenant: string | undefined, service: string): number {
  const find = (ruleTenant: string | undefined, ruleService: string): number | undefined =>
    rules.find((rule) => rule.tenant === ruleTenant && rule.service === ruleService)?.days;
  return find(tenant, service) ?? find(tenant, '*') ?? find(undefined, service) ?? find(undefined, '*') ?? Infinity;
}

/**
 * Returns one representative of each class of tenants and services that the rules treat alike. Each comes after those
 * whose rules it would fall back to.
 */
function listScopes(rules: readonly KeepRule[]): (readonly [tenant: string | undefined, service: string])[] {
  const tenants = new Set([undefined, ...rules.map(({ tenant }) => tenant)]);
  return [...tenants].flatMap((tenant) => {
    const applicableRules = rules.filter((rule) => rule.tenant === undefined || rule.tenant === tenant);
    const services = new Set(['*', ...applicableRules.map(({ service }) => service)]);
    return [...services].map((service) => [tenant, service] as const);
  });
}

/** Whether `rules` keep every trace at least as long as `other`. */
export const isKeptAsLong = (rules: readonly KeepRule[], other: readonly KeepRule[]): boolean =>
  listScopes([...rules, ...other]).every((scope) => findKeepDays(rules, ...scope) >= findKeepDays(other, ...scope));

/** Returns rules that give each tenant and service the longer of its two periods. */
export function mergeKeepRules(a: readonly KeepRule[], b: readonly KeepRule[]): readonly KeepRule[] {
  if (isKeptAsLong(a, b)) return a;
  if (isKeptAsLong(b, a)) return b;
  const merged: KeepRule[] = [];
  for (const [tenant, service] of listScopes([...a, ...b])) {
    const days = Math.max(findKeepDays(a, tenant, service), findKeepDays(b, tenant, service));
    // An unlimited period needs no rule, because every period that it could fall back to is unlimited too.
    if (days !== findKeepDays(merged, tenant, service))
      merged.push({ service, days, ...(tenant !== undefined && { tenant }) });
  }
  return merged;
}
