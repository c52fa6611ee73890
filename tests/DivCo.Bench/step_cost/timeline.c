// Records a process's processor time at each launch, wait and message. measure.py preloads it before the null GPU.
// It takes the null GPU's trace from its calls of write, because writing each line would cost more than the launch.
#define _GNU_SOURCE
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define CAPACITY (1 << 20)

static struct {
    char kind; // estimate.py lists them
    double seconds;
} events[CAPACITY];

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static int count;
static bool is_recording;
static __thread double last_seconds;

// Adds an event, with the processor time of the calling thread since its last one.
void timeline_add(char kind) {
    if (!is_recording) {
        return;
    }

    struct timespec time;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
    double seconds = time.tv_sec + time.tv_nsec * 1e-9;
    pthread_mutex_lock(&mutex);
    if (count < CAPACITY) {
        events[count].kind = kind;
        events[count].seconds = last_seconds > 0 ? seconds - last_seconds : 0;
        count++;
    }
    pthread_mutex_unlock(&mutex);
    last_seconds = seconds;
}

// A process may only record once.
void timeline_start(void) { is_recording = true; }

void timeline_save(const char *path) {
    is_recording = false;
    FILE *file = fopen(path, "w");
    for (int at = 0; at < count; at++) {
        fprintf(file, "%c %.8f\n", events[at].kind, events[at].seconds);
    }
    fclose(file);
}

static bool contains(const void *data, size_t size, const char *text) {
    return memmem(data, size, text, strlen(text)) != NULL;
}

ssize_t write(int file, const void *data, size_t size) {
    if (!is_recording || size > 256 || !contains(data, size, "\"kind\":\"trace\"")) {
        return syscall(SYS_write, file, data, size);
    }

    timeline_add(contains(data, size, "\"a wait\"") ? 'W' : 'L');
    return size;
}

// A child's messages to its server are JSON.
ssize_t send(int file, const void *data, size_t size, int flags) {
    if (size > 0 && *(const char *)data == '{') {
        timeline_add('M');
    }

    return syscall(SYS_sendto, file, data, size, flags, NULL, 0);
}
