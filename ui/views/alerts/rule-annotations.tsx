/** The annotations of a rule, as its receivers get them. */
import type { AlertRuleStatus } from '../../../src/common/alert-types.ts';
import { expandAlertAnnotations } from '../../../src/common/annotation-templates.ts';
import { capitalize } from '../../format.ts';
import { useCollapsedRows } from './alert-rows.tsx';

type Alert = Parameters<typeof expandAlertAnnotations>[1];

function listFiringAlerts({ state, threshold, openTraces }: AlertRuleStatus): readonly Alert[] {
  if (threshold === null) return openTraces;
  if (threshold.by.length > 0) return threshold.groups.filter((group) => group.state === 'firing');
  return state === 'firing' ? [threshold] : [];
}

export function RuleAnnotations({ rule }: { readonly rule: AlertRuleStatus }) {
  const templateNames = Object.keys(expandAlertAnnotations(rule, {}));
  const expansions = listFiringAlerts(rule).map((alert) => expandAlertAnnotations(rule, alert));
  return Object.entries(rule.annotations).flatMap(([name, text]) => [
    <dt key={name}>{capitalize(name)}</dt>,
    <dd key={`${name} text`}>
      {!templateNames.includes(name) ? (
        text
      ) : expansions.length === 0 ? (
        <span class="quiet">
          Template: <code>{text}</code>
        </span>
      ) : (
        <TextList texts={[...new Set(expansions.map((annotations) => annotations[name] ?? text))]} />
      )}
    </dd>,
  ]);
}

function TextList({ texts }: { readonly texts: readonly string[] }) {
  const { listed, toggle } = useCollapsedRows(texts);
  return (
    <div>
      {listed.map((text) => (
        <div key={text}>{text}</div>
      ))}
      {toggle}
    </div>
  );
}
