# Joins standard input and output to the socket in the first argument. Each Debian and Ubuntu has these modules.
use IO::Socket::UNIX;
my $socket = IO::Socket::UNIX->new(Peer => $ARGV[0]);
syswrite STDOUT, $socket ? "\nnetd:ready\n" : "\nnetd:$!\n";
exit 1 unless $socket;

sub copy {
    my ($from, $to) = @_;
    while (sysread $from, my $data, 65536) {
        while (length $data) {
            my $written = syswrite $to, $data or return;
            substr($data, 0, $written) = "";
        }
    }
}

my $sender = fork // die "fork: $!";
if ($sender) {
    copy $socket, \*STDOUT;
    kill "TERM", $sender;
} else {
    copy \*STDIN, $socket;
    shutdown $socket, 1;
}
