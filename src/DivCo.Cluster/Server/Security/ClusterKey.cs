using System.Net;
using System.Security.Cryptography;
using System.Text;
using DivCo.Cluster.Storage;
using DivCo.Protocol;

namespace DivCo.Cluster.Server;

/// <summary>
/// The cluster's secret key, created when the cluster starts for the first time. Other users of the same machine can reach loopback ports too, so
/// only somebody who can read the key counts as the cluster's owner. Servers use the key to authenticate to each other. Clients use it to
/// authenticate to an API that only the server's own user can access.
/// </summary>
internal sealed class ClusterKey(string token)
{
    public const string FileName = "key";

    private readonly byte[] _header = Encoding.UTF8.GetBytes($"Bearer {token}");

    public string Token => token;

    public static string CreateToken() => AccessToken.Create(RandomNumberGenerator.GetBytes(32));

    /// <summary>
    /// Reads the key in a records folder, and creates a key if the folder has none. If several servers start at once, all use the same key.
    /// </summary>
    public static ClusterKey ReadOrCreate(string folder)
    {
        var path = Path.Combine(folder, FileName);
        if (!File.Exists(path))
        {
            try
            {
                AtomicFile.Write(path, CreateToken() + "\n", AtomicFile.Private, overwrite: false);
            }
            catch (IOException) when (File.Exists(path))
            {
                // Another server was faster.
            }
        }

        if (File.GetUnixFileMode(path) != AtomicFile.Private)
        {
            File.SetUnixFileMode(path, AtomicFile.Private);
        }

        // Anybody could guess an empty or cut-off key.
        var token = File.ReadAllText(path).Trim();
        return token.Length >= CreateToken().Length
            ? new ClusterKey(token)
            : throw new FolderStoreException(
                $"the key in {path} is damaged: it has only {token.Length} characters; stop all servers and remove the file, then they create a new key"
            );
    }

    /// <summary>Returns whether a call comes from this machine and has the key.</summary>
    public bool IsOwner(HttpContext call) =>
        call.Connection.RemoteIpAddress is { } address && IPAddress.IsLoopback(address) && HasKey(call);

    /// <summary>Middleware of the gradient exchange that rejects calls without the key.</summary>
    public Task RequireKey(HttpContext call, RequestDelegate next)
    {
        if (HasKey(call))
        {
            return next(call);
        }

        ApiErrors.Reject(
            call,
            Grpc.Core.StatusCode.Unauthenticated,
            "only servers of this cluster can use the gradient exchange; the call doesn't have the cluster's key"
        );
        return Task.CompletedTask;
    }

    /// <summary>Writes the key to the folders where clients of the same user look for it.</summary>
    /// <returns>Null if at least one folder now has the key, otherwise the errors.</returns>
    public string? SaveForClients(int port)
    {
        var refusals = LocalKey.Folders().Select(folder => SaveIn(folder, port)).ToList();
        return refusals.Contains(null) ? null : string.Join("; ", refusals);
    }

    private string? SaveIn(string folder, int port)
    {
        try
        {
            LocalKey.CreateFolder(folder);
            AtomicFile.Write(Path.Combine(folder, $"{port}"), token + "\n", AtomicFile.Private);
            return null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return e.Message;
        }
    }

    private bool HasKey(HttpContext call) =>
        CryptographicOperations.FixedTimeEquals(
            Encoding.UTF8.GetBytes(call.Request.Headers.Authorization.ToString()),
            _header
        );
}
