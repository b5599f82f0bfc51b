/** The dialogs that place and release a legal hold. */
import { useState } from 'preact/hooks';
import { extractTraceId, invalidTraceIdMessage } from '../../../src/otlp/trace-id.ts';
import { ActionForm, formatTenantPhrase, RecordsDialog, TextField, ticketHint } from './forms.tsx';
import { type Hold, placeHold, releaseHold } from './hold-requests.ts';
import { useAction } from './use-action.ts';

interface HoldDialogProps {
  readonly tenant: string;
  /** Also called after a failure, because some cells may have recorded the change. */
  readonly onChange: () => void;
  readonly close: () => void;
}

export function PlaceHoldDialog({
  tenant,
  traceId = '',
  onChange,
  close,
}: HoldDialogProps & { readonly traceId?: string }) {
  const [idText, setIdText] = useState(traceId);
  const [ticket, setTicket] = useState('');
  const action = useAction();
  const request = async (): Promise<void> => {
    const id = extractTraceId(idText);
    if (id === null) throw new Error(`"${idText}" ${invalidTraceIdMessage}`);
    await placeHold(tenant, id, ticket).finally(onChange);
    close();
  };
  return (
    <RecordsDialog title="Place legal hold" close={close}>
      <p>A hold keeps the trace{formatTenantPhrase()} regardless of the retention rules, and blocks its deletion.</p>
      <ActionForm
        action={action}
        request={request}
        submitLabel="Place hold"
        canSubmit={ticket.trim() !== ''}
        cancel={close}
      >
        <TextField label="Trace ID" value={idText} onChange={setIdText} />
        <TextField label="Ticket" hint={ticketHint} placeholder="case 12" value={ticket} onChange={setTicket} />
      </ActionForm>
    </RecordsDialog>
  );
}

export function ReleaseHoldDialog({ tenant, hold, onChange, close }: HoldDialogProps & { readonly hold: Hold }) {
  const action = useAction();
  const request = async (): Promise<void> => {
    await releaseHold(tenant, hold).finally(onChange);
    close();
  };
  return (
    <RecordsDialog title="Release legal hold" close={close}>
      <p>
        This releases the hold for <b>{hold.ticket}</b>
        {formatTenantPhrase()}. Without another hold, the trace can be deleted, and expires at once if its retention
        period has ended.
      </p>
      <code class="quiet">{hold.traceId}</code>
      <ActionForm action={action} request={request} submitLabel="Release hold" isDestructive cancel={close} />
    </RecordsDialog>
  );
}
