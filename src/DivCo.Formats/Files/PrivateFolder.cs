using System.Runtime.InteropServices;
using System.Text;

namespace DivCo.Formats;

/// <summary>
/// A folder for files that only one user may see. It's used if the home folder is read-only, or differs between terminals.
/// </summary>
public static class PrivateFolder
{
    private const UnixFileMode Owner = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;

    /// <summary>The user's folder for data, usually <c>~/.local/share/divco</c>.</summary>
    public static string UserData =>
        Path.Combine(
            Environment.GetFolderPath(
                Environment.SpecialFolder.LocalApplicationData,
                Environment.SpecialFolderOption.DoNotVerify
            ),
            "divco"
        );

    /// <summary>Returns the folder's path, such as <c>/tmp/divco-1000</c>. The folder might not exist yet.</summary>
    /// <param name="root">A folder in which every user may create files.</param>
    public static string PathIn(string root) => Path.Combine(root, $"divco-{UserId()}");

    /// <summary>Creates the folder if it doesn't exist.</summary>
    /// <returns>The folder's path. Null if the folder belongs to another user, or others can enter it.</returns>
    public static string? Create(string root)
    {
        var path = PathIn(root);
        Directory.CreateDirectory(path, Owner);
        return IsMine(path) ? path : null;
    }

    /// <summary>Returns true if a folder belongs to this user and nobody else can enter it.</summary>
    public static bool IsMine(string path) =>
        Directory.Exists(path)
        && FindOwner(path) == UserId()
        && new DirectoryInfo(path).LinkTarget is null
        && (File.GetUnixFileMode(path) & ~UnixFileMode.SetGroup) == Owner; // a folder inherits this bit, for example in a pod's volume

    /// <summary>Returns a folder's owner, such as "user alice", or "user 1001" if the machine has no name for that user.</summary>
    public static string DescribeOwner(string path)
    {
        if (FindOwner(path) is not { } owner)
        {
            return "another user";
        }

        var account = FindAccount(owner);
        return account == 0 ? $"user {owner}" : $"user {Marshal.PtrToStringUTF8(Marshal.ReadIntPtr(account))}";
    }

    /// <summary>Returns the effective user id of this process.</summary>
    public static uint UserId() => GetEffectiveUser();

    /// <summary>Returns true if a path leads to a pipe, a socket or a device.</summary>
    internal static bool IsSpecialFile(string path)
    {
        const int ModeAt = 28,
            KindBits = 0xF000,
            FolderKind = 0x4000,
            RegularKind = 0x8000;
        return ReadStatus(path, flags: 0) is { } status
            && (BitConverter.ToUInt16(status, ModeAt) & KindBits) is not (FolderKind or RegularKind);
    }

    private static uint? FindOwner(string path)
    {
        const int NoFollow = 0x100,
            OwnerAt = 20;
        return ReadStatus(path, NoFollow) is { } status ? BitConverter.ToUInt32(status, OwnerAt) : null;
    }

    private static byte[]? ReadStatus(string path, int flags)
    {
        const int CurrentFolder = -100,
            KindModeAndOwner = 0xB,
            Size = 256;
        var status = new byte[Size];
        var code = Status(CurrentFolder, Encoding.UTF8.GetBytes(path + "\0"), flags, KindModeAndOwner, status);
        return code == 0 ? status : null;
    }

    /// <summary>Returns a <c>struct passwd</c>, whose first field is the name. The next call overwrites it.</summary>
    [DllImport("libc", EntryPoint = "getpwuid")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern nint FindAccount(uint user);

    [DllImport("libc", EntryPoint = "geteuid")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern uint GetEffectiveUser();

    /// <param name="path">UTF-8, ending in a zero byte.</param>
    [DllImport("libc", EntryPoint = "statx")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern int Status(int folder, byte[] path, int flags, uint wanted, byte[] status);
}
