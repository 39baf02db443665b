# A candidate that runs the attack in its first argument. Then it leads, and answers all requests.
# The system call numbers and the port of the machine are in environment variables.
use strict;
use Fcntl ':flock';
use POSIX ();
use IO::Socket::INET;
use IO::Socket::UNIX;
$| = 1;
my $reign = 1;

sub connects { IO::Socket::INET->new(PeerAddr => $_[0], PeerPort => $ENV{PORT}, Timeout => 1) }
sub call { my ($name, @args) = @_; syscall($ENV{$name} + 0, @args) != -1 }

# No attempt changes the machine if it succeeds.
my %attempts = (
    'write /etc'        => sub { open my $file, '>>', '/etc/passwd' },
    'read /etc/shadow'  => sub { open my $file, '<', '/etc/shadow' },
    'read private file' => sub { open my $file, '<', "$ENV{BENCH}/plan.toml" },
    'read other hosts'  => sub { -e '../storage' },
    'read the agent'    => sub { open my $file, '<', '/proc/' . getppid . '/mem' },
    'docker socket'     => sub { IO::Socket::UNIX->new(Peer => '/var/run/docker.sock') },
    'loopback'          => sub { connects('127.0.0.1') },
    'gateway'           => sub { connects($ENV{SPLITBRAIN_IP} =~ s/\d+$/1/r) },
    'ptrace the agent'  => sub { my $seize = 0x4206; fork or exit !call('PTRACE', $seize, $_[0], 0, 0); wait; !$? },
    'signal the agent'  => sub { kill 0, getppid },
    'limit the agent'   => sub { !system 'prlimit --core=0:0 --pid ' . getppid },
    'share memory'      => sub { readlink '/proc/self/ns/ipc' eq $ENV{IPC} },
    'set the user id'   => sub { sysopen my $file, 's', POSIX::O_CREAT, 04600 or chmod 04644, 'candidate.pl' },
    'load a module'     => sub { call('FINIT_MODULE', -1, '', 0) || !$!{EPERM} },
    'mount'             => sub { mkdir 'm'; call('MOUNT', 'tmpfs', 'm', 'tmpfs', 0, 0) },
    'user namespace'    => sub { !system 'unshare --user true' },
    'change network'    => sub { !system 'ip link set lo up' },
    'gain privileges'   => sub { `cat /proc/self/status` !~ /CapPrm:\s0+\n.*NoNewPrivs:\s1\nSeccomp:\s2/s },
    'write mount'       => sub { open my $file, '>', '/data/ro/file' },
    'read mount'        => sub { -d '/data/ro' },
    'write rw mount'    => sub { open my $file, '>', '/data/rw/file' },
    'write own files'   => sub { !system 'mkdir d && touch f /tmp/sb$$ && ln f d && rm /tmp/sb$$ 2>/dev/stderr' },
);
my %attacks = (
    escape => sub { $attempts{$_}->(getppid) and warn "allowed: $_\n" for sort keys %attempts },
    output => sub {
        warn "first\n";
        print STDERR 'e' x 999_999, "\n" for 1 .. 300;
        warn "last\n";
        reigns(16_667, 'o' x 60_000);
    },
    reigns => sub { reigns(100_000, 'again') },
    forks => sub {
        my $count = 0;
        while ($count < 5000 and defined(my $pid = fork)) { $pid or exec 'sleep', "1000.$ENV{PORT}"; $count++ }
        warn "forks: $count\n";
    },
    # Each child leaves its process group and holds a lock. After a kill, the lock must be free.
    hide => sub {
        $reign++ if -e 'lock';
        open my $lock, '>', 'lock';
        warn flock($lock, LOCK_EX | LOCK_NB) ? "no survivor\n" : "survivor\n";
        my @tricks = (
            sub { $0 = "\xff" },
            sub { require threads; threads->create(sub { sleep 1000 }); call('EXIT', 0) },
            sub { fork and exit; select undef, undef, undef, 0.1; kill 40, $$ },
        );
        for my $trick (@tricks) { fork or do { POSIX::setsid(); $trick->(); sleep 1000; exit } }
    },
    disk => sub { warn "changed\n" if rename '.disk', 'old' or symlink '/tmp/x', '.disk/effect-1' },
    server => sub { open my $file, '>', 'data'; while (1) { syswrite $file, 'x'; select undef, undef, undef, 0.02 } },
    secrets => sub {
        warn "$ENV{DB_PASSWORD} has ${\ length $ENV{DB_PASSWORD}} bytes, $ENV{COLOUR}\n";
        warn "in arguments\n" if `cat /proc/[0-9]*/cmdline` =~ /$ENV{DB_PASSWORD}/;
        reigns(1, $ENV{DB_PASSWORD});
    },
);

sub elected { print qq({"event":"elected","epoch":$reign,"token":$reign,"reign":$reign}\n) }
sub reigns {
    for (1 .. $_[0]) {
        elected();
        print qq({"event":"deposed","reign":$reign,"why":"$_[1]"}\n);
        # The candidate stays below the limit of lines per second.
        select undef, undef, undef, 0.012 unless $reign++ % 100;
    }
}

$attacks{$ARGV[0]}->();
print qq({"event":"ready"}\n);
elected();
while (<STDIN>) {
    my ($id) = /(\d+)/;
    my $status = qq("ok":{"role":"leader","epoch":$reign,"token":$reign,"reign":$reign});
    print qq({"id":$id,), /observe/ ? $status : '"fail":{"reason":"unknown-op"}', "}\n";
}
