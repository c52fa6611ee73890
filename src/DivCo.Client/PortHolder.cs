using System.Runtime.Versioning;
using DivCo.Formats;

namespace DivCo.Client;

/// <summary>
/// Finds out which user listens on a port of this machine. After a server has exited, any other user can listen on its port and collect tokens.
/// </summary>
[SupportedOSPlatform("linux")]
internal static class PortHolder
{
    private const int LastSystemUser = 999;
    private const string Listens = "0A";

    private static readonly string[] _socketLists = ["/proc/net/tcp", "/proc/net/tcp6"];

    /// <summary>Returns the id of the user who listens on a port. Null if this user can be trusted, or if the kernel's list of sockets can't be read.</summary>
    /// <param name="isOwn">True to trust only the current user. False to also trust root and other system users.</param>
    public static uint? FindUntrustedUser(int port, bool isOwn)
    {
        try
        {
            var strangers =
                from line in _socketLists.Where(File.Exists).SelectMany(File.ReadLines)
                let words = line.Split(' ', StringSplitOptions.RemoveEmptyEntries)
                where words.Length > 7 && words[1].EndsWith($":{port:X4}") && words[3] == Listens
                let user = uint.Parse(words[7])
                where user != PrivateFolder.UserId() && (isOwn || user > LastSystemUser)
                select (uint?)user;
            return strangers.FirstOrDefault();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or FormatException)
        {
            return null;
        }
    }
}
