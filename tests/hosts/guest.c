// Preloaded into all processes of the tests. Before divco or its fork server begins, it offers the call to the pool.
// If a host takes it, this process only stands in: it passes signals on, and ends as the call ends. README.md has the protocol.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

enum { POOL_HAS_ENDED = 70 };

static bool ends_with(const char *text, const char *end) {
    size_t length = strlen(text);
    return length >= strlen(end) && strcmp(text + length - strlen(end), end) == 0;
}

// Returns -1 if there is no pool for this process, such as for one of another user.
static int connect_to_pool(const char *folder) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    snprintf(address.sun_path, sizeof address.sun_path, "%s/socket", folder);
    int pool = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    if (pool >= 0 && connect(pool, (struct sockaddr *)&address, sizeof address) != 0) {
        close(pool);
        return -1;
    }
    return pool;
}

// Sends the standard streams and the lifeline. Returns true if a host has taken the call.
static bool offer_call(int pool, int lifeline) {
    int files[] = {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO, lifeline};
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof files)] = {0};
    char answer = '?';
    struct iovec content = {.iov_base = &answer, .iov_len = 1};
    struct msghdr message = {.msg_iov = &content, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof control};
    struct cmsghdr *header = CMSG_FIRSTHDR(&message);
    *header = (struct cmsghdr){.cmsg_len = CMSG_LEN(sizeof files), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
    memcpy(CMSG_DATA(header), files, sizeof files);
    return sendmsg(pool, &message, MSG_NOSIGNAL) == 1 && recv(pool, &answer, 1, 0) == 1 && answer == 'y';
}

// Returns the signals that ask a program to end, without those that this process ignores.
static sigset_t list_signals(void) {
    static const int numbers[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
    sigset_t signals;
    sigemptyset(&signals);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        struct sigaction action;
        if (sigaction(numbers[i], NULL, &action) == 0 && action.sa_handler != SIG_IGN) {
            sigaddset(&signals, numbers[i]);
        }
    }
    return signals;
}

// Ends with an exit code, or by the signal whose negative number it gets.
static _Noreturn void end_with(int status, const sigset_t *blocked) {
    if (status < 0) {
        setrlimit(RLIMIT_CORE, &(struct rlimit){0});
        signal(-status, SIG_DFL);
        raise(-status);
        sigprocmask(SIG_UNBLOCK, blocked, NULL);
    }
    _exit(status);
}

// Returns only if the pool has ended.
static void stand_in(int pool) {
    sigset_t signals = list_signals();
    sigprocmask(SIG_BLOCK, &signals, NULL);
    struct pollfd sources[] = {{.fd = pool, .events = POLLIN}, {.fd = signalfd(-1, &signals, 0), .events = POLLIN}};

    // The other ends of pipes must notice when the host closes these.
    close(STDIN_FILENO);
    close(STDOUT_FILENO);
    close(STDERR_FILENO);
    while (poll(sources, 2, -1) > 0 || errno == EINTR) {
        struct signalfd_siginfo received;
        if (sources[0].revents) {
            int status;
            if (recv(pool, &status, sizeof status, 0) != sizeof status) {
                return;
            }
            end_with(status, &signals);
        } else if (sources[1].revents && read(sources[1].fd, &received, sizeof received) == sizeof received) {
            send(pool, &(char){received.ssi_signo}, 1, MSG_NOSIGNAL);
        }
    }
}

__attribute__((constructor)) static void visit_pool(int count, char **arguments) {
    const char *folder = getenv("TEST_HOSTS");
    bool is_ours = count > 0 && (ends_with(arguments[0], "divco") || ends_with(arguments[count - 1], "/_child/__main__.py"));
    int pool = folder && is_ours ? connect_to_pool(folder) : -1;
    int lifeline[2];
    if (pool >= 0 && pipe2(lifeline, O_CLOEXEC) == 0) {
        if (offer_call(pool, lifeline[0])) {
            stand_in(pool);
            close(lifeline[1]); // kills the host
            _exit(POOL_HAS_ENDED);
        }
        close(lifeline[0]);
        close(lifeline[1]);
    }
    if (pool >= 0) {
        close(pool);
    }
}
