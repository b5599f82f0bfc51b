/** Copies text to the clipboard, even over plain HTTP, and confirms with a toast. */
import { signal } from '@preact/signals';

/** The message shown briefly at the bottom of the page. */
export const toastMessage = signal('');
let toastTimer: ReturnType<typeof setTimeout> | undefined;

export function showToast(message: string): void {
  toastMessage.value = message;
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => (toastMessage.value = ''), 2_500);
}

export async function copyToClipboard(text: string, description: string): Promise<void> {
  const isCopied = await writeClipboard(text);
  showToast(isCopied ? `Copied: ${description}` : `Clipboard access was denied. Copy this manually: ${text}`);
}

async function writeClipboard(text: string): Promise<boolean> {
  // `navigator.clipboard` is undefined over plain HTTP, despite its declared type.
  const clipboard = navigator.clipboard as Clipboard | undefined;
  if (clipboard !== undefined) {
    try {
      await clipboard.writeText(text);
      return true;
    } catch {
      // Fall back to `execCommand`.
    }
  }
  const textArea = document.createElement('textarea');
  textArea.value = text;
  textArea.className = 'spoken';
  const previouslyFocusedElement = document.activeElement;
  // Everything outside a modal dialog is inert, and cannot be selected.
  (document.querySelector(':modal') ?? document.body).append(textArea);
  textArea.select();
  // Deprecated, but the only option over plain HTTP.
  const isCopied = document.execCommand('copy');
  textArea.remove();
  if (previouslyFocusedElement instanceof HTMLElement) previouslyFocusedElement.focus();
  return isCopied;
}
