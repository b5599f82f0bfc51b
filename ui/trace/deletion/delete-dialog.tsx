/** A dialog that permanently deletes the trace. The user confirms by typing the span count. */
import './deletion.css';
import { useEffect, useRef, useState } from 'preact/hooks';
import type { DeletionResult } from '../../../src/common/api-types.ts';
import { navigate } from '../../router.ts';
import { getTenant, postJson } from '../../api.ts';
import { pluralize } from '../../format.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { showToast } from '../../shell/clipboard.ts';
import { reportTracesDeleted } from '../../shared/deleted-traces.ts';

interface DeleteDialogProps {
  readonly traceId: string;
  readonly spanCount: number;
  readonly close: () => void;
}

export function DeleteDialog({ traceId, spanCount, close }: DeleteDialogProps) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [ticket, setTicket] = useState('');
  const [confirmation, setConfirmation] = useState('');
  const [isSubmitting, setIsSubmitting] = useState(false);
  const [error, setError] = useState<unknown>(null);
  useEffect(() => dialog.current?.showModal(), []);
  const submit = async (event: Event): Promise<void> => {
    event.preventDefault();
    setIsSubmitting(true);
    setError(null);
    try {
      const response = await postJson('/api/v1/deletions', { traceId, ...(ticket.trim() === '' ? {} : { ticket }) });
      const { gaps } = (await response.json()) as DeletionResult;
      const warnings = gaps.filter((gap) => gap.mayRemainReadable).map(({ message }) => message);
      if (warnings.length > 0) throw new Error(`The deletion was recorded, but is incomplete. ${warnings.join(' ')}`);
    } catch (deletionError) {
      setError(deletionError);
      setIsSubmitting(false);
      return;
    } finally {
      // Even a request that failed may have deleted the trace.
      reportTracesDeleted();
    }
    close();
    navigate('/ui/');
    showToast('The trace was deleted.');
  };
  return (
    <dialog ref={dialog} class="deletion" aria-label="Delete trace" onClose={close}>
      <form onSubmit={(event) => void submit(event)}>
        <h2>Delete trace?</h2>
        <p>
          This deletes{' '}
          {spanCount === 0
            ? 'the log records'
            : spanCount === 1
              ? 'the only span'
              : `all ${pluralize(spanCount, 'span')}`}{' '}
          of this trace{getTenant() === null ? '' : ` in the tenant ${getTenant()}`} from every node and from the
          archive. It cannot be undone.
        </p>
        <code class="quiet">{traceId}</code>
        <label>
          <span>
            Ticket <span class="quiet">(optional; stored permanently, so omit personal data)</span>
          </span>
          <input
            value={ticket}
            maxLength={200}
            autocomplete="off"
            placeholder="DSR-812"
            onInput={({ currentTarget }) => setTicket(currentTarget.value)}
          />
        </label>
        <label>
          Type {spanCount} to confirm
          <input
            value={confirmation}
            inputMode="numeric"
            autocomplete="off"
            onInput={({ currentTarget }) => setConfirmation(currentTarget.value)}
          />
        </label>
        {error === null ? null : <ErrorMessage error={error} />}
        <div class="toolbar">
          <button type="button" onClick={close}>
            Cancel
          </button>
          <button
            type="submit"
            class="primary danger"
            disabled={isSubmitting || confirmation.trim() !== String(spanCount)}
          >
            {isSubmitting ? 'Deleting…' : 'Delete trace'}
          </button>
        </div>
      </form>
    </dialog>
  );
}
