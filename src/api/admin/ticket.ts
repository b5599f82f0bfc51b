/** Why somebody holds or deletes traces: a number of another system, which stays for ever. */
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';

/** Throws `bad-request`. */
export function parseTicket(given: string): string {
  const ticket = given.trim();
  if (ticket === '') throw badRequest('the ticket is empty: say why, for example "case 12"');
  if (ticket.length > limits.ticketCharactersMax)
    throw badRequest(`the ticket has ${ticket.length} characters: give at most ${limits.ticketCharactersMax}`);
  // A list shows it in one line.
  if (/[\p{Cc}\p{Cs}\u2028\u2029]/u.test(ticket)) throw badRequest('the ticket has control characters: leave them out');
  return ticket;
}
