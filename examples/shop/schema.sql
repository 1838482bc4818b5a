-- Runs before each release, so every statement must be repeatable.
create table if not exists products (name text primary key, stock integer not null check (stock >= 0));
insert into products values ('apples', 10), ('pears', 10), ('plums', 10) on conflict do nothing;
