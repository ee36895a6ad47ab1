import { Controller, Get, Header } from '@nestjs/common';
import { pageHead } from './page-head.js';

const PAGE = `${pageHead('Kinetis Queue sample')}
<section>
  <p>Push a few minutes of work: webhooks for five tenants, orders with steps, an isolated job, failures, a batch, two flows and a schedule.</p>
  <form method="post" action="demo"><button>Create some work</button> <a href="dashboard">Open the dashboard</a></form>
</section>
<ul>
  <li><a href="reports">Reports</a>: follow the progress of one job, and cancel it.
  <li><a href="imports">Imports</a>: import registrations as a batch.
  <li><a href="drafts">Drafts</a>: watch a mock of a language model write, and approve its text. The topic
    <code>busy</code> gets a 429 response, and the reply to <code>flaky</code> breaks off once.
  <li><code>POST /registrations</code> with <code>name</code> and <code>email</code> stores a row and sends a welcome email.
  <li><code>POST /orders</code> with <code>item</code> starts an order that waits, even across a restart, for
    <code>POST /orders/&lt;job&gt;/approve</code> or <code>/reject</code>, or for that signal from the dashboard.
  <li><code>POST /duplicates</code> compares all registrations in a child process, as an isolated job.
    <code>GET /duplicates/&lt;job&gt;</code> shows the pairs whose addresses differ by a typo.
  <li>Health checks: <a href="health/ready">ready</a> and <a href="health/backlog">backlog</a>.
  <li><a href="queues">Bull Board</a> shows the same queues.
</ul>
`;

@Controller()
export class HomeController {
  @Get()
  @Header('Content-Type', 'text/html; charset=utf-8')
  describe(): string {
    return PAGE;
  }
}
