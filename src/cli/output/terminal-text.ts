/** Sanitizes untrusted text for a terminal, measures and truncates it by display width, and adds color. */
import { stripVTControlCharacters, styleText } from 'node:util';

/**
 * Strips escape sequences and replaces control characters with a space, so that a name in a trace cannot move the
 * cursor, change colors or break a line.
 */
export function sanitizeForTerminal(text: string): string {
  return stripVTControlCharacters(text).replaceAll(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]+/gu, ' ');
}

/**
 * Formats a value as one line of JSON. Also escapes DEL and the C1 controls, which `JSON.stringify` leaves in place and
 * some terminals interpret.
 */
export function formatJsonLine(value: unknown): string {
  const json = JSON.stringify(value);
  return `${json.replaceAll(/[\u007F-\u009F]/g, (control) => `\\u00${control.charCodeAt(0).toString(16)}`)}\n`;
}

/** Matches text in which every character is one column wide, which is the common case. */
const singleWidthPattern = /^[\u0020-\u007E\u2500-\u259F…✗µ]*$/;
/** Matches East Asian wide characters and emoji. Uses escapes, because an editor may normalize literal characters. */
const doubleWidthPattern =
  /[\u1100-\u115F\u2E80-\uA4CF\uAC00-\uD7A3\uF900-\uFAFF\uFE30-\uFE4F\uFF00-\uFF60\uFFE0-\uFFE6\u{20000}-\u{3FFFD}]|\p{Emoji_Presentation}/u;

/**
 * Counts two columns for a wide character and none for a combining one. This approximation is good enough for
 * alignment.
 */
export function getDisplayWidth(text: string): number {
  if (singleWidthPattern.test(text)) return text.length;
  let columns = 0;
  for (const character of text) columns += getCharacterWidth(character);
  return columns;
}

function getCharacterWidth(character: string): number {
  if (/\p{M}/u.test(character)) return 0;
  return doubleWidthPattern.test(character) ? 2 : 1;
}

/** Truncates the text to `columns`, and marks the truncation with an ellipsis. */
export function truncateToWidth(text: string, columns: number): string {
  if (getDisplayWidth(text) <= columns) return text;
  if (singleWidthPattern.test(text)) return `${text.slice(0, columns - 1)}…`;
  let prefix = '';
  let usedColumns = 1;
  for (const character of text) {
    usedColumns += getCharacterWidth(character);
    if (usedColumns > columns) break;
    prefix += character;
  }
  return `${prefix}…`;
}

type Color = Parameters<typeof styleText>[0];

/** Returns a function that colors text, or leaves it unchanged if `isEnabled` is false. */
export function createColorizer(isEnabled: boolean): (color: Color, text: string) => string {
  return (color, text) => (isEnabled && text !== '' ? styleText(color, text, { validateStream: false }) : text);
}

/** Color is used only on terminals, and NO_COLOR disables it (https://no-color.org). */
export function shouldUseColor(stream: { readonly isTTY?: boolean }): boolean {
  return stream.isTTY === true && (process.env['NO_COLOR'] ?? '') === '';
}
