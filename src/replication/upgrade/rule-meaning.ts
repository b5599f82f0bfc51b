/** Decides when rules stop having the meaning that they have in release 1.2.0 (query/language/level-16-rules.ts). */
import { minFormatLevelForRuleAliases } from '../../raft/format-level.ts';
import type { QueryRule } from '../../raft/types.ts';

export const hasLevel16Rules = (level: number): boolean => level < minFormatLevelForRuleAliases;

/** Returns the rules of an `--archive-rules` file with the meaning that they have at this format level. */
export const getQueryRulesAtLevel = (rules: readonly QueryRule[], level: number): readonly QueryRule[] =>
  hasLevel16Rules(level)
    ? rules.map(({ level16, ...rule }) => ({ ...rule, query: level16?.query ?? rule.query }))
    : rules;
