// The application of the `slo` benchmark: an HTTP server on port 8080 with a fixed capacity.
//
// Usage: slo-server WORKERS CPU_MICROSECONDS WAIT_MICROSECONDS
// Each request takes one of WORKERS, computes and then waits. /ready answers at once, and so does
// a request that finds QUEUE_MAX others waiting, with 503.
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static const char REPLY[] = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
static const char BUSY[] = "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n";
static const long QUEUE_MAX = 20;
static long workers, cpu_us, wait_us, arrived, finished;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t turn = PTHREAD_COND_INITIALIZER;

static long thread_cpu_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

// Returns 0 if the queue is full.
static int work(void) {
    pthread_mutex_lock(&lock);
    if (arrived - finished >= workers + QUEUE_MAX) {
        pthread_mutex_unlock(&lock);
        return 0;
    }
    long ticket = arrived++;
    while (ticket >= finished + workers) pthread_cond_wait(&turn, &lock);
    pthread_mutex_unlock(&lock);
    for (long end = thread_cpu_us() + cpu_us; thread_cpu_us() < end;) continue;
    if (wait_us) usleep(wait_us);
    pthread_mutex_lock(&lock);
    finished++;
    pthread_cond_broadcast(&turn);
    pthread_mutex_unlock(&lock);
    return 1;
}

// The benchmark's requests have no body and fit into one segment.
static void *serve(void *argument) {
    int connection = (int)(long)argument;
    char request[4096];
    while (read(connection, request, sizeof request) > 0) {
        const char *reply = !strncmp(request, "GET /ready", 10) || work() ? REPLY : BUSY;
        if (write(connection, reply, strlen(reply)) < 0) break;
    }
    close(connection);
    return NULL;
}

int main(int argc, char **argv) {
    if (argc != 4) return 2;
    workers = atol(argv[1]), cpu_us = atol(argv[2]), wait_us = atol(argv[3]);
    signal(SIGPIPE, SIG_IGN);
    int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(8080)};
    setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    if (bind(listener, (void *)&address, sizeof address) || listen(listener, 1024)) return 1;
    for (;;) {
        pthread_t thread;
        long connection = accept(listener, NULL, NULL);
        if (connection < 0) continue;
        if (pthread_create(&thread, NULL, serve, (void *)connection)) close(connection);
        else pthread_detach(thread);
    }
}
