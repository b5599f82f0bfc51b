/** Finds text that a rule takes literally, although its author meant a key, a variable or a template. */
import { alertGroupKeys } from '../../../common/alert-types.ts';
import { parseDurationMs } from '../../../config/flag-values.ts';
import type { AlertRule } from '../../../service/alerts/alert-rule.ts';
import { expandAnnotations } from '../../../common/annotation-templates.ts';

/** The syntax of shells, Docker Compose and the Collector, and that of Kubernetes. */
const variablePattern = /\$\{[a-z_][^{}]*\}|\$\([a-z_]\w*\)/i;
/** A whole value such as `$SERVICE`. Elsewhere, a dollar sign is usually a currency or an anchor. */
const bareVariablePattern = /(?:^|[:=]["']?)\$[a-z_]\w*(?:$|[\s"')}*])/i;
/** An unclosed template extends to the end of the text. */
const templatePattern = /\{\{.*?(?:\}\}|$)/gs;

export function listTextWarnings(rule: AlertRule): string[] {
  const { alert, query, labels, annotations } = rule;
  const warnings: string[] = [];
  const checkVariables = (field: string, text: string, allowsBareVariables = false): void => {
    if (variablePattern.test(text) || (!allowsBareVariables && bareVariablePattern.test(text)))
      warnings.push(`The ${field} contains a variable, which Quorate does not expand. Substitute it in the file.`);
  };
  for (const [field, text] of Object.entries({ name: alert, query })) {
    checkVariables(field, text);
    if (text.includes('{{')) warnings.push(`The ${field} contains a template, but only annotations expand templates.`);
  }
  if (rule.kind === 'threshold' && 'operand' in rule.measure) checkVariables('threshold', rule.measure.operand);
  for (const [kind, map] of Object.entries({ label: labels, annotation: annotations }))
    for (const [name, text] of Object.entries(map)) {
      checkVariables(`${kind} ${name}`, text, kind === 'annotation');
      if (isMisplacedKey(rule, name, text))
        warnings.push(
          `\`${name}\` is indented under \`${kind}s\`, so it does not configure the rule. Align it with \`alert\`, or rename the ${kind}.`,
        );
      if (kind === 'annotation') warnings.push(...checkTemplates(rule, name, text));
      else if (text.includes('{{'))
        warnings.push(`The label ${name} contains a template, but only annotations expand templates.`);
    }
  return warnings;
}

/** Whether a label or annotation would be valid as a key of the rule, and would then change it. */
function isMisplacedKey(rule: AlertRule, name: string, text: string): boolean {
  const differsFrom = (currentMs: number | null): boolean => {
    const durationMs = /^0[smh]?$/.test(text) ? 0 : parseDurationMs(text);
    return typeof durationMs === 'number' && durationMs !== currentMs;
  };
  const threshold = rule.kind === 'threshold' ? rule : null;
  switch (name) {
    case 'threshold':
      return threshold === null && /^[^<>]+[<>]/.test(text);
    case 'query':
      return rule.query === '';
    case 'tenant':
      return text !== rule.tenant && !text.includes('{{');
    case 'after':
      return differsFrom(rule.afterMs);
    case 'expire_after':
      return differsFrom(rule.kind === 'trace' ? rule.expireAfterMs : null);
    case 'window':
      return differsFrom(threshold?.windowMs ?? null);
    case 'for':
      return differsFrom(threshold?.forMs ?? null);
    case 'min_count':
      return Number(text) !== threshold?.minCount;
    case 'by':
      return alertGroupKeys.some((key) => key === text && threshold?.by.includes(key) !== true);
    default:
      return false;
  }
}

function checkTemplates(rule: AlertRule, name: string, text: string): string[] {
  const labelNames = [
    ...Object.keys(rule.labels),
    'alertname',
    'tenant',
    ...(rule.kind === 'trace' ? ['trace_id'] : rule.by),
  ];
  const labels = Object.fromEntries(labelNames.map((label) => [label, label]));
  return Array.from(text.matchAll(templatePattern)).flatMap(([template]) => {
    // The expansion itself decides, so that this check cannot disagree with it.
    const expanded = expandAnnotations({ template }, labels, rule.kind === 'trace' ? '' : 'value')['template'];
    const subject = `The annotation ${name} contains ${JSON.stringify(template.slice(0, 64))}`;
    if (expanded === undefined)
      return `${subject}, which is sent unchanged. Only {{ $value }} and {{ $labels.NAME }} are expanded.`;
    if (expanded !== '') return [];
    return template.includes('$labels.')
      ? `${subject}, which is empty, because the rule has no such label. Use one of ${labelNames.join(', ')}.`
      : `${subject}, which is empty, because only threshold rules have a value.`;
  });
}
