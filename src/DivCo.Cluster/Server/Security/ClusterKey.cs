using System.Net;
using System.Security.Cryptography;
using System.Text;
using DivCo.Cluster.Storage;
using DivCo.Formats;
using DivCo.Images.Folders;

namespace DivCo.Cluster.Server;

/// <summary>
/// The cluster's secret key. Other users of the same machine can reach loopback ports too, so
/// only somebody who can read the key counts as the cluster's owner. Servers use the key to authenticate to each other. Clients use it to
/// authenticate to an API that only the server's own user can access.
/// </summary>
internal sealed class ClusterKey(string token)
{
    private const string FileName = "servers";

    private readonly byte[] _header = Encoding.UTF8.GetBytes($"Bearer {token}");

    public string Token => token;

    /// <summary>The first file that <see cref="SaveForClients"/> has written. Null if there is none.</summary>
    public string? ClientFile { get; private set; }

    public static string CreateToken() => AccessToken.Create(RandomNumberGenerator.GetBytes(32));

    /// <summary>
    /// Returns the key of this user's servers with some records. It comes from a secret among the user's keys, so the records can't supply it. A
    /// moved folder keeps its inode, and so its key, but a copy gets another.
    /// </summary>
    /// <param name="keyFolders">See <see cref="LocalKey.Folders"/>.</param>
    public static ClusterKey ForRecords(string records, IEnumerable<string> keyFolders)
    {
        // If the user can keep no secret, only this server has the key.
        var secret = keyFolders.Select(TryReadSecret).FirstOrDefault(found => found is not null) ?? CreateToken();
        var inode = BitConverter.GetBytes(FileVersion.Of(records).Inode);
        return new(AccessToken.Create(HMACSHA256.HashData(Encoding.UTF8.GetBytes(secret), inode)));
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
    public string? SaveForClients(int port, IEnumerable<string> keyFolders)
    {
        var refusals = keyFolders.Select(folder => SaveIn(folder, port)).ToList();
        return refusals.Contains(null) ? null : string.Join("; ", refusals);
    }

    /// <summary>Reads the secret in a folder of keys, and creates it if it's missing. Null if the folder can't be used.</summary>
    private static string? TryReadSecret(string folder)
    {
        var path = Path.Combine(folder, FileName);
        try
        {
            LocalKey.CreateFolder(folder);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }

        try
        {
            if (!File.Exists(path))
            {
                AtomicFile.Write(path, CreateToken() + "\n", AtomicFile.Private, overwrite: false);
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The folder is read-only, or another server was faster.
        }

        // Anybody could guess an empty or cut-off secret.
        var secret = File.Exists(path) ? File.ReadAllText(path).Trim() : null;
        return secret?.Length < CreateToken().Length
            ? throw new FolderStoreException(
                $"the key in {path} is damaged: it has only {secret.Length} characters; stop all servers and remove the file, then they create a new key"
            )
            : secret;
    }

    private string? SaveIn(string folder, int port)
    {
        try
        {
            LocalKey.CreateFolder(folder);
            var file = Path.Combine(folder, $"{port}");
            AtomicFile.Write(file, token + "\n", AtomicFile.Private);
            ClientFile ??= file;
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
