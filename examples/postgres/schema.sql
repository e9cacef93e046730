-- The service's tables. Invoices need no key, because their offsets are stored in the same transaction.
create table invoices (
    customer text not null,
    cents bigint not null check (cents >= 0)
);

create table kafka_offsets (
    topic text,
    part integer,
    next_offset bigint not null,
    owner text not null,
    primary key (topic, part)
);

-- The table of `postgres-unique-key`.
create table keyed_invoices (
    topic text,
    part integer,
    position bigint,
    customer text not null,
    cents bigint not null check (cents >= 0),
    primary key (topic, part, position)
);

-- The rows of `postgres-events`, which also uses `kafka_offsets`. A repeat finds its row by the record's position.
create table booked_invoices (
    part integer,
    position bigint,
    customer text not null,
    cents bigint not null check (cents >= 0),
    number bigint generated always as identity,
    primary key (part, position)
);
