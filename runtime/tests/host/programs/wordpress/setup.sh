# shellcheck shell=sh
# Packages: wordpress wordpress-theme-twentytwentyfive apache2 libapache2-mod-php php-xml curl
# Debian's package spreads WordPress over several directories, and has a configuration of its own.
rm -rf /usr/src/wordpress /var/www/html
rm -f /usr/share/wordpress/wp-config.php /usr/share/wordpress/.htaccess
cp -RL /usr/share/wordpress /usr/src/wordpress
chown -R www-data: /usr/src/wordpress
install -d -o www-data -g www-data -m 1777 /var/www/html /var/www/html/wp-content

ln -sf /dev/stderr /var/log/apache2/error.log
ln -sf /dev/stdout /var/log/apache2/access.log
cat >/usr/local/bin/apache2-foreground <<'END'
#!/bin/sh
. /etc/apache2/envvars
mkdir -p "$APACHE_RUN_DIR"
exec apache2 -D FOREGROUND
END
chmod 755 /usr/local/bin/apache2-foreground
