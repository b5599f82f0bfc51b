/**
 * A button that permanently deletes the trace, shown only to authorized users. The user confirms by typing the span
 * count.
 */
import './deletion.css';
import { useEffect, useRef, useState } from 'preact/hooks';
import type { DeletionResult } from '../../../src/common/api-types.ts';
import { navigate } from '../../router.ts';
import { getJson, sendRequest } from '../../api.ts';
import { pluralize } from '../../format.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { showToast } from '../../shell/clipboard.ts';
import { tokenVersion } from '../../token.ts';

interface DeleteProps {
  readonly traceId: string;
  readonly spanCount: number;
}

export function DeleteButton(props: DeleteProps) {
  const [isAllowed, setIsAllowed] = useState(false);
  const [isOpen, setIsOpen] = useState(false);
  useEffect(() => void canDelete().then(setIsAllowed), []);
  if (!isAllowed) return null;
  return (
    <>
      <button class="bare" title="For ever, on every node" onClick={() => setIsOpen(true)}>
        delete
      </button>
      {isOpen ? <DeleteDialog {...props} close={() => setIsOpen(false)} /> : null}
    </>
  );
}

function DeleteDialog({ traceId, spanCount, close }: DeleteProps & { readonly close: () => void }) {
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
      const body = JSON.stringify({ traceId, ...(ticket.trim() === '' ? {} : { ticket }) });
      const headers = { 'content-type': 'application/json' };
      const response = await sendRequest('/api/v1/deletions', { method: 'POST', headers, body });
      const { gaps = [] } = (await response.json()) as DeletionResult;
      const warnings = gaps.filter((gap) => gap.mayRemainReadable).map(({ message }) => message);
      if (warnings.length > 0) throw new Error(`The deletion was recorded, but is incomplete. ${warnings.join(' ')}`);
    } catch (deletionError) {
      setError(deletionError);
      setIsSubmitting(false);
      return;
    }
    close();
    navigate('/ui/');
    showToast('The trace was deleted.');
  };
  return (
    <dialog ref={dialog} class="deletion" aria-label="Delete this trace" onClose={close}>
      <form onSubmit={(event) => void submit(event)}>
        <p>
          {spanCount === 1 ? 'The span' : `All ${pluralize(spanCount, 'span')}`} of this trace will be deleted on every
          node, and in the archive. Nothing brings {spanCount === 1 ? 'it' : 'them'} back.
        </p>
        <label>
          <span>
            Ticket <span class="quiet">(kept for ever, so name no person)</span>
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
          Type {spanCount} to go on
          <input
            value={confirmation}
            inputMode="numeric"
            autocomplete="off"
            onInput={({ currentTarget }) => setConfirmation(currentTarget.value)}
          />
        </label>
        {error === null ? null : <ErrorMessage error={error} />}
        <div>
          <button type="submit" disabled={isSubmitting || confirmation.trim() !== String(spanCount)}>
            {isSubmitting ? 'Deleting' : 'Delete'}
          </button>{' '}
          <button type="button" onClick={close}>
            Cancel
          </button>
        </div>
      </form>
    </dialog>
  );
}

let cachedPermission: { readonly version: number; readonly result: Promise<boolean> } | null = null;

/** Whether the user may delete traces. The result is cached per token. */
function canDelete(): Promise<boolean> {
  const version = tokenVersion.peek();
  if (cachedPermission?.version !== version)
    cachedPermission = {
      version,
      // Older nodes do not have this route.
      result: getJson<{ allowed: boolean }>('/api/v1/deletions/allowed').then(
        ({ allowed }) => allowed,
        () => false,
      ),
    };
  return cachedPermission.result;
}
