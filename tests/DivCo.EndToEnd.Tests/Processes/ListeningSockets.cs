using System.Globalization;
using System.Net;

namespace DivCo.EndToEnd.Tests.Processes;

/// <summary>Sockets on which a process listens, from the kernel's tables.</summary>
internal static class ListeningSockets
{
    private const string Listening = "0A";
    private const int Address = 1,
        State = 3,
        Inode = 9;

    public static IReadOnlyList<IPEndPoint> List(int process)
    {
        process = Hosts.Find(process) ?? process;
        var sockets = Directory
            .EnumerateFileSystemEntries($"/proc/{process}/fd")
            .Select(descriptor => new FileInfo(descriptor).LinkTarget ?? "")
            .Where(target => target.StartsWith("socket:[", StringComparison.Ordinal))
            .Select(target => target["socket:[".Length..^1])
            .ToHashSet();
        return
        [
            .. ((string[])["tcp", "tcp6"])
                .SelectMany(table => File.ReadLines($"/proc/{process}/net/{table}").Skip(1))
                .Select(line => line.Split(' ', StringSplitOptions.RemoveEmptyEntries))
                .Where(words => words[State] == Listening && sockets.Contains(words[Inode]))
                .Select(words => Parse(words[Address])),
        ];
    }

    /// <summary>
    /// Parses an address such as 0100007F:1CE8. The IP address consists of words
    /// in the machine's byte order, and the port is a normal hexadecimal number.
    /// </summary>
    private static IPEndPoint Parse(string text)
    {
        var address = Convert.FromHexString(text[..text.IndexOf(':')]);
        var port = text[(text.IndexOf(':') + 1)..];
        for (var word = 0; word < address.Length; word += 4)
        {
            Array.Reverse(address, word, 4);
        }

        return new IPEndPoint(
            new IPAddress(address),
            int.Parse(port, NumberStyles.HexNumber, CultureInfo.InvariantCulture)
        );
    }
}
