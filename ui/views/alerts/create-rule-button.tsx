/** Opens the dialog that turns a search or a chart into an alert rule. */
import { useState } from 'preact/hooks';
import { lazy } from '../../shared/lazy.tsx';
import type { RuleSource } from './rule-draft.ts';

export const RuleDialog = lazy(async () => (await import('./rule-dialog.tsx')).RuleDialog);

export function CreateRuleButton(source: RuleSource) {
  const [isOpen, setIsOpen] = useState(false);
  return (
    <>
      <button onClick={() => setIsOpen(true)}>Create alert rule</button>
      {isOpen ? <RuleDialog source={source} onClose={() => setIsOpen(false)} /> : null}
    </>
  );
}
