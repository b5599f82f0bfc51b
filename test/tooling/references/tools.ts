/** Renders docs/tools.md from a node's response to the MCP request `tools/list`. */
import assert from 'node:assert/strict';
import type { Tool } from '@modelcontextprotocol/client';
import { limits } from '../../../src/common/limits.ts';
import { formatCode, formatHelp, formatNotice, joinParagraphs, renderTable } from './markdown.ts';

/** The part of JSON Schema that the tools use. */
interface ArgumentSchema {
  readonly type: string;
  readonly description?: string;
  readonly default?: unknown;
  readonly enum?: readonly string[];
  readonly items?: ArgumentSchema;
  readonly minimum?: number;
  readonly maximum?: number;
}

export function renderToolsPage(tools: readonly Tool[]): string {
  return `${formatNotice('src/api/mcp/')}

# MCP tools

Nodes and gateways serve these tools at \`/mcp\`, over the Model Context Protocol. All of them are read-only, and return text. With \`--auth\`, they require the \`read\` role. See [AI agents](agents.md) to connect a client, and [Search](search.md) for the query language.

${joinParagraphs(tools.map(renderTool))}

## Limits

A tool stops reading a trace after ${limits.decodedSpansMax.toLocaleString('en')} spans or ${limits.decodedBytesMax / 2 ** 20} MiB. Its result then includes a note, as it does for any other [gap](gaps.md#read-gaps). To get all spans, use the [HTTP API](http.md#look-up-a-trace).
`;
}

function renderTool({ name, description = '', inputSchema: { properties = {}, required = [] } }: Tool): string {
  const args = Object.entries(properties as unknown as Record<string, ArgumentSchema>).map(([arg, schema]) => {
    assert(schema.description !== undefined, `the argument ${arg} of ${name} has no description`);
    // A table cell cannot hold several lines, so the remaining ones follow the table.
    const [summary = '', ...details] = schema.description.split('\n');
    const defaultText = schema.default === undefined ? '' : formatCode(JSON.stringify(schema.default));
    return {
      row: [
        formatCode(arg),
        formatType(schema),
        required.includes(arg) ? 'required' : defaultText,
        formatHelp(summary) + (details.length === 0 ? '' : ' see below.'),
      ],
      details: details.length === 0 ? '' : `\`\`\`\n${details.join('\n')}\n\`\`\``,
    };
  });
  return joinParagraphs([
    `## ${name}`,
    formatHelp(description),
    renderTable(
      ['Argument', 'Type', 'Default', 'Description'],
      args.map(({ row }) => row),
    ),
    ...args.map(({ details }) => details),
  ]);
}

function formatType({ type, enum: choices, items, minimum, maximum = Infinity }: ArgumentSchema): string {
  if (choices !== undefined) return choices.map(formatCode).join(', ');
  if (items !== undefined) return `array of ${items.type}s`;
  if (minimum === undefined || minimum <= Number.MIN_SAFE_INTEGER) return type;
  return maximum < Number.MAX_SAFE_INTEGER ? `${type}, ${minimum} to ${maximum}` : `${type}, at least ${minimum}`;
}
