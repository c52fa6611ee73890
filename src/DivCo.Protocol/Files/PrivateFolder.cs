using System.Runtime.InteropServices;
using System.Text;

namespace DivCo.Protocol;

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

    private static uint? FindOwner(string path)
    {
        const int CurrentFolder = -100,
            NoFollow = 0x100,
            ModeAndOwner = 0xA,
            OwnerAt = 20,
            Size = 256;
        var status = new byte[Size];
        return Status(CurrentFolder, Encoding.UTF8.GetBytes(path + "\0"), NoFollow, ModeAndOwner, status) == 0
            ? BitConverter.ToUInt32(status, OwnerAt)
            : null;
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
