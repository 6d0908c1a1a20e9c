// Prints an IPv4 address of a name, or the error, as the C library finds it.
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>

int main(int argc, char **argv) {
  if (argc != 2) return 2;
  struct addrinfo hints = {.ai_family = AF_INET}, *found;
  int error = getaddrinfo(argv[1], NULL, &hints, &found);
  puts(error ? gai_strerror(error) : inet_ntoa(((struct sockaddr_in *)found->ai_addr)->sin_addr));
  return 0;
}
