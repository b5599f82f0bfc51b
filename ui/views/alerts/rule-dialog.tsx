/** Edits a draft rule, and shows its backtest and YAML. Rules live in a file, so the dialog saves nothing. */
import './alerts.css';
import { useEffect, useRef, useState } from 'preact/hooks';
import { defaultTenant } from '../../../src/common/tenants.ts';
import { getTenant } from '../../api.ts';
import { SegmentedControl } from '../../shared/segmented-control.tsx';
import { SelectField } from '../../shared/select-field.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { copyToClipboard, toastMessage } from '../../shell/clipboard.ts';
import { tenantList } from '../../tenant.ts';
import { Backtest } from './backtest.tsx';
import { fetchAlertRules } from './fetch-cells.ts';
import {
  draftRule,
  findFreeName,
  formatRuleYaml,
  type RuleDraft,
  rulesFileHeader,
  type RuleSource,
} from './rule-draft.ts';

const kindOptions = [
  { value: 'trace', label: 'Each matching trace' },
  { value: 'threshold', label: 'Threshold' },
] as const;

const fileOptions = [
  { value: 'existing', label: 'Existing file' },
  { value: 'new', label: 'New file' },
] as const;

export function RuleDialog({ source, onClose }: { readonly source: RuleSource; readonly onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [suggestion] = useState(() => draftRule(source));
  const [edits, setEdits] = useState<Partial<RuleDraft>>({});
  const [file, setFile] = useState<(typeof fileOptions)[number]['value']>('existing');
  const [isRejected, setIsRejected] = useState(false);
  const [rowId, setRowId] = useState('total');
  const [chosenTenant, setChosenTenant] = useState<string | null>(null);
  const { tenants: granted = [], canSelectAny = false, client } = tenantList.value ?? {};
  const tenants = getTenant()?.split('|') ?? [...new Set(canSelectAny ? [defaultTenant, ...granted] : granted)];
  const tenant = chosenTenant ?? tenants[0] ?? defaultTenant;
  const takenNames = useRuleNames(tenant);
  const draft = { ...suggestion, name: findFreeName(suggestion.name, takenNames), ...edits };
  const edit = (changes: Partial<RuleDraft>): void => setEdits({ ...edits, ...changes });
  // A cluster with tenants requires the key, and a client does not know whether there are any besides its own.
  const mayHaveTenants = tenant !== defaultTenant || canSelectAny || client !== undefined;
  const yaml = formatRuleYaml(draft, mayHaveTenants ? tenant : '');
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
        onInput={({ currentTarget }) => edit({ [field]: currentTarget.value })}
      />
    </label>
  );
  const selectRow = (id: string): void => {
    setRowId(id);
    const row = rows.find((candidate) => candidate.id === id && candidate.kind !== 'total');
    const { query, by } = draftRule(source, row);
    edit({ query, by });
  };
  return (
    <dialog ref={dialog} class="rule-dialog" aria-label="Create alert rule" onClose={onClose}>
      <div class="rule-row">
        <h2>Create alert rule</h2>
        <SegmentedControl
          label="Rule type"
          options={kindOptions}
          value={draft.kind}
          onChange={(kind) => edit({ kind })}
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
              renderField('by', 'Alert for each', 'service, version or model'),
            ]}
      </div>
      {takenNames.has(draft.name.trim()) ? (
        <p class="notice warn">A rule with this name exists. Replace it in the file, or choose another name.</p>
      ) : null}
      <Backtest
        yaml={rulesFileHeader + yaml}
        tenant={tenant}
        threshold={draft.threshold}
        onRejectedChange={setIsRejected}
      />
      <pre class="rule-yaml">
        <span class={file === 'new' ? '' : 'context'}>{rulesFileHeader}</span>
        {yaml}
      </pre>
      <div class="rule-row">
        <p class="footnote">
          To activate the rule, {file === 'new' ? 'save it as' : 'add it to the list in'} each node's{' '}
          <code>--alert-rules</code> file.
        </p>
        <div class="toolbar">
          <SegmentedControl label="Rules file" options={fileOptions} value={file} onChange={setFile} />
          <button onClick={() => dialog.current?.close()}>Close</button>
          <button
            class="primary"
            disabled={isRejected}
            onClick={() => void copyToClipboard(file === 'new' ? rulesFileHeader + yaml : yaml, 'alert rule')}
          >
            Copy YAML
          </button>
        </div>
      </div>
      {/* The page's own toast is behind the dialog. */}
      <span role="status">{toastMessage.value === '' ? null : <span class="toast">{toastMessage.value}</span>}</span>
    </dialog>
  );
}

/** Returns the names of the tenant's loaded rules. It is empty if they cannot be listed. */
function useRuleNames(tenant: string): ReadonlySet<string> {
  const responses = useRequest('alerts', fetchAlertRules).value?.responses ?? [];
  const rules = responses.flatMap(({ body }) => body.rules);
  return new Set(rules.filter((rule) => rule.tenant === tenant).map(({ alert }) => alert));
}
