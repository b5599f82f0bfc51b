/** The dialog, fields and notices that the Records page shares with the page of a trace. */
import './forms.css';
import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { DeletionGap } from '../../../src/common/api-types.ts';
import { describeDeletionGap, summarizeGaps } from '../../../src/common/deletion-preview.ts';
import { getTenant } from '../../api.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { InlineCodeText } from '../../shared/inline-code-text.tsx';
import { switchTenant } from '../../tenant.ts';
import type { Action } from './use-action.ts';

/** Returns ` in the tenant staging`, or nothing if the user has only one. */
export const formatTenantPhrase = (): string => (getTenant() === null ? '' : ` in the tenant ${getTenant()}`);

interface DialogProps {
  readonly title: string;
  readonly close: () => void;
  readonly children: ComponentChildren;
}

export function RecordsDialog({ title, close, children }: DialogProps) {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => dialog.current?.showModal(), []);
  return (
    // Keys must not reach the shortcuts of the page behind the dialog.
    <dialog
      ref={dialog}
      class="records-dialog"
      aria-label={title}
      onClose={close}
      onKeyDown={(event) => event.stopPropagation()}
    >
      <div class="records-form">
        <h2>{title}</h2>
        {children}
      </div>
    </dialog>
  );
}

/** A dialog that only informs. */
export const MessageDialog = ({ title, close, children }: DialogProps) => (
  <RecordsDialog title={title} close={close}>
    {children}
    <div class="toolbar form-buttons">
      <button onClick={close}>Close</button>
    </div>
  </RecordsDialog>
);

interface ActionFormProps {
  readonly action: Action;
  readonly request: () => Promise<void>;
  readonly submitLabel: string;
  readonly canSubmit?: boolean;
  readonly isDestructive?: boolean;
  readonly cancel: () => void;
  readonly children?: ComponentChildren;
}

export function ActionForm(props: ActionFormProps) {
  const { action, request, submitLabel, canSubmit = true, isDestructive = false, cancel, children } = props;
  const submit = (event: Event): void => {
    event.preventDefault();
    if (canSubmit) action.run(request);
  };
  return (
    <form class="records-form" aria-busy={action.isRunning} onSubmit={submit}>
      {children}
      {action.error === null ? null : <ErrorMessage error={action.error} />}
      <div class="toolbar form-buttons">
        <button type="button" disabled={action.isRunning} onClick={cancel}>
          Cancel
        </button>
        <button class={isDestructive ? 'primary danger' : 'primary'} disabled={action.isRunning || !canSubmit}>
          {action.isRunning ? 'Working…' : submitLabel}
        </button>
      </div>
    </form>
  );
}

interface TextFieldProps {
  readonly label: string;
  readonly hint?: string;
  readonly placeholder?: string;
  readonly value: string;
  readonly onChange: (value: string) => void;
}

/** Keeps its text, which can identify a person, from the browser's form history and spell checker. */
export const TextField = ({ label, hint, placeholder = '', value, onChange }: TextFieldProps) => (
  <label class="records-field">
    <span>
      {label} {hint === undefined ? null : <span class="quiet">({hint})</span>}
    </span>
    <input
      value={value}
      placeholder={placeholder}
      autocomplete="off"
      autocapitalize="off"
      spellcheck={false}
      onInput={({ currentTarget }) => onChange(currentTarget.value)}
    />
  </label>
);

export const ticketHint = 'stored permanently, so omit personal data';

interface DeletionConfirmationProps extends Pick<ActionFormProps, 'action' | 'submitLabel' | 'cancel'> {
  /** The number that the user must type. */
  readonly count: number;
  readonly request: (ticket: string) => Promise<void>;
}

export function DeletionConfirmation({ count, request, ...formProps }: DeletionConfirmationProps) {
  const [ticket, setTicket] = useState('');
  const [typedCount, setTypedCount] = useState('');
  return (
    <ActionForm
      {...formProps}
      isDestructive
      canSubmit={typedCount.trim() === String(count)}
      request={() => request(ticket)}
    >
      <TextField
        label="Ticket"
        hint={`optional; ${ticketHint}`}
        placeholder="DSR-812"
        value={ticket}
        onChange={setTicket}
      />
      <TextField label={`Type ${count} to confirm`} value={typedCount} onChange={setTypedCount} />
    </ActionForm>
  );
}

export const GapList = ({ gaps }: { readonly gaps: readonly DeletionGap[] }) => (
  <>
    {summarizeGaps(gaps).gaps.map((gap) => {
      const text = describeDeletionGap(gap);
      return (
        <p key={text} class={gap.mayRemainReadable ? 'notice warn' : 'footnote'}>
          <InlineCodeText text={text} />
        </p>
      );
    })}
  </>
);

/** `tenants` are those that the user is known to administer. */
export const TenantChoice = ({ tenants }: { readonly tenants: readonly string[] }) => (
  <>
    <p>
      Deletions and legal holds apply to one tenant. Select it {tenants.length === 0 ? '' : 'here or '}in the top bar.
    </p>
    <div class="toolbar">
      {tenants.map((tenant) => (
        <button key={tenant} onClick={() => switchTenant(tenant)}>
          {tenant}
        </button>
      ))}
    </div>
  </>
);
