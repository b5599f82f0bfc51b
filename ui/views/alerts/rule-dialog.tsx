/** Edits a draft rule, and shows its backtest and YAML. Rules live in a file, so the dialog saves nothing. */
import './alerts.css';
import { useEffect, useRef, useState } from 'preact/hooks';
import { defaultTenant } from '../../../src/common/tenants.ts';
import { getTenant } from '../../api.ts';
import { SegmentedControl } from '../../shared/segmented-control.tsx';
import { SelectField } from '../../shared/select-field.tsx';
import { copyToClipboard, toastMessage } from '../../shell/clipboard.ts';
import { tenantList } from '../../tenant.ts';
import { Backtest } from './backtest.tsx';
import { draftRule, formatRuleYaml, type RuleDraft, type RuleSource } from './rule-draft.ts';

const kindOptions = [
  { value: 'trace', label: 'Each matching trace' },
  { value: 'threshold', label: 'Threshold' },
] as const;

export function RuleDialog({ source, onClose }: { readonly source: RuleSource; readonly onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [draft, setDraft] = useState(() => draftRule(source));
  const [rowId, setRowId] = useState('total');
  const [chosenTenant, setChosenTenant] = useState<string | null>(null);
  const { tenants: granted = [], canSelectAny = false } = tenantList.value ?? {};
  const tenants = getTenant()?.split('|') ?? [...new Set(canSelectAny ? [defaultTenant, ...granted] : granted)];
  const tenant = chosenTenant ?? tenants[0] ?? defaultTenant;
  // Only a cluster with tenants requires the key.
  const yaml = formatRuleYaml(draft, tenant === defaultTenant && !canSelectAny && granted.length < 2 ? '' : tenant);
  const rows = source.chart?.rows.filter(({ kind, current }) => kind !== 'others' && current.query !== null) ?? [];
  useEffect(() => {
    dialog.current?.showModal();
    // Keep the page's shortcuts from acting behind the dialog.
    dialog.current?.addEventListener('keydown', (event) => event.stopPropagation());
  }, []);
  const renderField = (field: Exclude<keyof RuleDraft, 'kind'>, label: string, placeholder = '') => (
    <label key={field} data-field={field}>
      {label}
      <input
        type="text"
        value={draft[field]}
        placeholder={placeholder}
        autocomplete="off"
        autocapitalize="off"
        spellcheck={false}
        onInput={({ currentTarget }) => setDraft({ ...draft, [field]: currentTarget.value })}
      />
    </label>
  );
  const selectRow = (id: string): void => {
    setRowId(id);
    setDraft({
      ...draft,
      query: draftRule(
        source,
        rows.find((row) => row.id === id),
      ).query,
    });
  };
  return (
    <dialog ref={dialog} class="rule-dialog" aria-label="Create alert rule" onClose={onClose}>
      <div class="rule-row">
        <h2>Create alert rule</h2>
        <SegmentedControl
          label="Rule type"
          options={kindOptions}
          value={draft.kind}
          onChange={(kind) => setDraft({ ...draft, kind })}
        />
      </div>
      <div class="rule-fields">
        {renderField('name', 'Name')}
        {tenants.length < 2 ? null : (
          <SelectField
            label="Tenant"
            value={tenant}
            options={tenants.map((name) => [name, name])}
            onChange={setChosenTenant}
          />
        )}
        {rows.length < 2 ? null : (
          <SelectField
            label="Group"
            value={rowId}
            options={rows.map(({ id, label }) => [id, label])}
            onChange={selectRow}
          />
        )}
        {draft.kind === 'trace' ? renderField('after', 'Wait for late spans', '1m') : null}
        {renderField('query', 'Query', draft.kind === 'trace' ? '{service:payment} !{service:ledger}' : 'All spans')}
        {draft.kind === 'trace'
          ? null
          : [
              renderField('threshold', 'Fire when', 'error_rate > 5%'),
              renderField('window', 'Window', '5m'),
              renderField('for', 'For at least', '0m'),
            ]}
      </div>
      <Backtest yaml={yaml} tenant={tenant} threshold={draft.threshold} />
      <pre class="rule-yaml">{yaml}</pre>
      <div class="rule-row">
        <p class="footnote">
          To activate the rule, add it to each node's <code>--alert-rules</code> file.
        </p>
        <div class="toolbar">
          <button onClick={() => dialog.current?.close()}>Close</button>
          <button class="primary" onClick={() => void copyToClipboard(yaml, 'alert rule')}>
            Copy YAML
          </button>
        </div>
      </div>
      {/* The page's own toast is behind the dialog. */}
      <span role="status">{toastMessage.value === '' ? null : <span class="toast">{toastMessage.value}</span>}</span>
    </dialog>
  );
}
