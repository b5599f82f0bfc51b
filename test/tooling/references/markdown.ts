/** The Markdown elements that the generated pages share. */
import type { Setting, Settings } from '../../../src/config/settings.ts';

export const formatNotice = (source: string): string =>
  `<!-- Generated from ${source} by \`make docs\`. Edit the source, not this page. -->`;

export const formatCode = (text: string): string => `\`${text}\``;

export function renderTable(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const lines = [header, header.map(() => '---'), ...rows];
  return lines.map((cells) => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`).join('\n');
}

/** Converts plain help text to Markdown: escapes markup outside code spans, and turns page names into links. */
export const formatHelp = (text: string): string =>
  text
    .replaceAll(/`[^`]*`|[*<]/g, (match) => (match.length === 1 ? `\\${match}` : match))
    .replaceAll(/\b(?:docs\/)?([a-z-]+)\.md\b/g, '[$1]($1.md)')
    .replaceAll(/`quorate docs ([a-z-]+)`/g, '[$1]($1.md)');

export const joinParagraphs = (paragraphs: readonly string[]): string =>
  paragraphs.filter((text) => text !== '').join('\n\n');

export const formatFlagList = (names: readonly string[]): string =>
  names.map((name) => formatCode(`--${name}`)).join(', ');

export function renderSettingsTable(table: Settings): string {
  const rows = Object.entries(table).map(([name, setting]) => [
    formatCode(`--${name} ${setting.placeholder}`.trimEnd()),
    formatDefault(setting),
    formatHelp(setting.description),
  ]);
  return renderTable(['Flag', 'Default', 'Description'], rows);
}

function formatDefault({ placeholder, default: text }: Setting<unknown>): string {
  if (text === undefined) return 'required';
  if (text === '<none>' || placeholder === '') return '';
  return /^<(.*)>$/.exec(text)?.[1] ?? formatCode(text);
}
