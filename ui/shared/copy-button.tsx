/** An icon button that copies text to the clipboard. */
import { copyToClipboard } from '../shell/clipboard.ts';

/** `label` names what is copied, such as `trace ID`. */
export function CopyButton({ text, label }: { readonly text: string; readonly label: string }) {
  return (
    <button
      class="ghost icon"
      aria-label={`Copy ${label}`}
      title={`Copy ${label}`}
      onClick={() => void copyToClipboard(text, label)}
    >
      <svg width="14" height="14" fill="none" stroke="currentColor" aria-hidden="true">
        <path d="M4.5 4.5h8v8h-8zM9.5 2.5v-1h-8v8h1" />
      </svg>
    </button>
  );
}
