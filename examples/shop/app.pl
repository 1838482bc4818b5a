# `GET /` lists the stock, and `POST /buy/apples` takes one from it.
use strict;
use warnings;
use IO::Socket::INET;

$SIG{INT} = $SIG{TERM} = sub { exit };
$SIG{PIPE} = 'IGNORE';
$| = 1;
open my $secret, '<', '/run/secrets/db_password' or die "read the password: $!";
chomp($ENV{PGPASSWORD} = <$secret>);

sub query {
    open my $psql, '-|', 'psql', '-XAtq', '-F', ' ', '-c', @_ or die "start psql: $!";
    my $rows = join '', <$psql>;
    return ('503 Service Unavailable', "the database does not answer\n") unless close $psql;
    return $rows ? ('200 OK', $rows) : ('404 Not Found', "not in stock\n");
}

sub answer {
    my ($request) = @_;
    return query('select * from products order by name') if $request =~ m{^GET / };
    return query("update products set stock = stock - 1 where name = '$1' and stock > 0 returning *")
        if $request =~ m{^POST /buy/([a-z]+) };
    return ('404 Not Found', "no such page\n");
}

my $server = IO::Socket::INET->new(LocalPort => 8080, Listen => 64, ReuseAddr => 1) or die "listen: $!";
while (my $client = $server->accept) {
    my $request = <$client> // next;
    while (<$client>) { last if /^\r?$/ }
    my ($status, $body) = answer($request);
    print $client "HTTP/1.0 $status\r\nContent-Type: text/plain\r\n\r\n$body";
    print $request =~ s/ HTTP.*/: $status/r;
}
