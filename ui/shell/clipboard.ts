/** Copies text to the clipboard, even over plain HTTP, and confirms with a toast. */
import { signal } from '@preact/signals';

/** The message shown briefly at the bottom of the page. */
export const toastMessage = signal('');
let timer: ReturnType<typeof setTimeout> | undefined;

export function showToast(message: string): void {
  toastMessage.value = message;
  clearTimeout(timer);
  timer = setTimeout(() => (toastMessage.value = ''), 2_500);
}

export async function copyToClipboard(text: string, description: string): Promise<void> {
  const isCopied = await writeClipboard(text);
  showToast(isCopied ? `Copied: ${description}` : `This browser does not let the page copy. Copy it by hand: ${text}`);
}

async function writeClipboard(text: string): Promise<boolean> {
  // Undefined over plain HTTP, despite its declared type.
  const clipboard = navigator.clipboard as Clipboard | undefined;
  if (clipboard !== undefined) {
    try {
      await clipboard.writeText(text);
      return true;
    } catch {
      // Fall back to `execCommand`.
    }
  }
  const field = document.createElement('textarea');
  field.value = text;
  field.className = 'spoken';
  const focused = document.activeElement;
  document.body.append(field);
  field.select();
  // Deprecated, but the only option over plain HTTP.
  const isCopied = document.execCommand('copy');
  field.remove();
  if (focused instanceof HTMLElement) focused.focus();
  return isCopied;
}
