/**
 * Finds the rules of `--archive-rules` that cannot match or have stopped matching. Their traces would expire with all
 * the others, so each finding is logged, and appears in the status and in a metric.
 */
import type { Logger } from '../common/logger.ts';
import type { QueryRule } from '../raft/types.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import { describeQueryRules, noMatchWarning, type QueryRuleStatus } from './query-rule-settings.ts';

export class RuleMonitor {
  /** The API sets it, because it has the `--auth` file. */
  listSettingWarnings: (rule: QueryRule) => readonly string[] = () => [];
  #loggedFindings: ReadonlySet<string> = new Set();

  describe(rules: readonly QueryRule[], files: readonly ArchivedFile[]): QueryRuleStatus[] {
    return describeQueryRules(rules, files).map((rule) => ({
      ...rule,
      warnings: [...this.listSettingWarnings(rule), ...(rule.matchedTraces === 0 ? [noMatchWarning] : [])],
    }));
  }

  /** Logs each warning when it appears. */
  logChanges(rules: readonly QueryRuleStatus[], logger: Logger): void {
    const findings = new Set<string>();
    for (const { tenant, name, warnings } of rules)
      for (const warning of warnings) {
        const finding = JSON.stringify([tenant, name, warning]);
        if (!this.#loggedFindings.has(finding) && !findings.has(finding))
          logger.warn({ rule: name, tenant, warning }, 'a rule of --archive-rules may keep no traces');
        findings.add(finding);
      }
    this.#loggedFindings = findings;
  }
}
