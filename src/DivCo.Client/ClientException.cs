using Grpc.Core;

namespace DivCo.Client;

/// <summary>A failure that the client has found itself. It has a status like those of a server, so one catch handles both.</summary>
public sealed class ClientException(StatusCode code, string message) : RpcException(new Status(code, message), message);
