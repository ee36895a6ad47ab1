import { Migration } from '@mikro-orm/migrations';

export class ImportIdColumn extends Migration {
  override up(): void {
    this.addSql('alter table registrations add column import_id text');
    this.addSql('create index registrations_by_import on registrations (import_id)');
  }

  override down(): void {
    this.addSql('drop index registrations_by_import');
    this.addSql('alter table registrations drop column import_id');
  }
}
